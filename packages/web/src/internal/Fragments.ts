/**
 * How a page sees that a large message is under way. On a slow link, a pong waits behind such a message for
 * longer than the page waits for a frozen server, and a browser tells nothing of a message until it is
 * complete.
 *
 * So the server sends a large message in fragments, each a WebSocket message of its own. A fragment begins
 * with "+", and the message ends with its final "}", which is sent alone. While the server receives a large
 * message, it sends empty fragments. Pages load this file.
 */
import * as Array from "effect/Array"

const marker = "+"

/**
 * In UTF-16 code units. A fragment must arrive within the page's ping timeout, which for ASCII takes 3.5 kB a
 * second.
 */
export const maxLength = 16 * 1024

export const empty = marker

/** Whether more of the same message follows this frame. */
export const isContinued = (frame: unknown) =>
  typeof frame === "string" && frame !== empty && frame.startsWith(marker)

const isHighSurrogate = (code: number) => code >= 0xd800 && code <= 0xdbff

/** `message` is a JSON object. */
export const split = (message: string): Array.NonEmptyArray<string> => {
  if (message.length <= maxLength) return [message]
  const fragments: Array<string> = []
  const last = message.length - 1
  for (let start = 0; start < last;) {
    let end = Math.min(start + maxLength, last)
    // Each fragment is encoded as UTF-8 by itself, which would destroy half of a surrogate pair.
    if (isHighSurrogate(message.charCodeAt(end - 1))) end++
    fragments.push(marker + message.slice(start, end))
    start = end
  }
  return Array.append(fragments, message.slice(last))
}

/** Returns a function that takes the frames of one socket, and returns each message when it is complete. */
export const makeJoiner = () => {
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
