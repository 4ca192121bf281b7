/**
 * The messages between nodes, and their binary encoding. A transport need not inspect a message: it calls
 * {@link encode}, frames the bytes, and calls {@link decode} at the other end.
 *
 * @since 0.1.0
 */
export { RaftMessage } from "./internal/raft/model/RaftMessage.ts"
export { MalformedMessage } from "./internal/raft/wire/MessageBytes.ts"
export { decode, encode, encodedBytes } from "./internal/raft/wire/MessageCodec.ts"
