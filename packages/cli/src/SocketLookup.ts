/** For `NameLookups.ts`. A dynamic import of `unstable` itself would keep the bundler from splitting it. */
export { lookupForSocket } from "@effect-raft/transport-tcp/unstable"
