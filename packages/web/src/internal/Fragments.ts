/**
 * Shows a page that its server is alive while a large message is in transit. A page leaves a server that does
 * not answer its pings in time. On a slow link, a ping or a pong can wait behind a large message for longer
 * than that, and a browser reveals nothing of a message until it is complete.
 *
 * So the server splits a large message into _fragments_, each of which it sends as a WebSocket message of its
 * own, here called a _frame_. The page takes each fragment as a sign of life. A timeout that grew with the
 * message's size would instead keep a page waiting at a frozen server for minutes. A fragment begins with
 * "+", and the first frame without that marker completes the message:
 *
 * ```text
 * +{"a":"xxxx    +xxxx"    }
 * ```
 *
 * Pages don't split their own messages. While the server is receiving a large one, it sends empty fragments,
 * which carry no data.
 *
 * Pages load this file, so it must not import any server code.
 */
import * as Array from "effect/Array"

const marker = "+"

/**
 * How much of a message one fragment carries, in UTF-16 code units. A fragment must arrive within the page's
 * ping timeout of 5 seconds. For ASCII text, that needs a link of about 3.5 kB a second.
 */
export const maxLength = 16 * 1024

/** The empty fragment. It is only a sign of life, and is not part of any message. */
export const empty = marker

/** Whether more of the same message follows this frame. */
export const isContinued = (frame: unknown) =>
  typeof frame === "string" && frame !== empty && frame.startsWith(marker)

const isHighSurrogate = (code: number) => code >= 0xd800 && code <= 0xdbff

/**
 * Returns the frames for a message, which must be a JSON object. The closing "}" of a large message is sent
 * alone, because a longer last frame could happen to begin with the marker.
 */
export const split = (message: string): Array.NonEmptyArray<string> => {
  if (message.length <= maxLength) return [message]
  const fragments: Array<string> = []
  const closingBraceIndex = message.length - 1
  let start = 0
  while (start < closingBraceIndex) {
    let end = Math.min(start + maxLength, closingBraceIndex)
    // Don't split a surrogate pair. Each fragment is encoded as UTF-8 by itself, which would destroy both
    // halves.
    if (isHighSurrogate(message.charCodeAt(end - 1))) end++
    fragments.push(marker + message.slice(start, end))
    start = end
  }
  return Array.append(fragments, message.slice(closingBraceIndex))
}

/**
 * Returns a function that takes the frames of one socket, in order. It returns the message that a frame
 * completes, or `undefined` for a fragment.
 */
export const makeJoiner = () => {
  /** The fragments of the current message so far, without their markers. */
  let received = ""
  return (frame: string): string | undefined => {
    if (frame.startsWith(marker)) {
      received += frame.slice(1)
      return undefined
    }
    const message = received + frame
    received = ""
    return message
  }
}
