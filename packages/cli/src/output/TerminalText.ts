/**
 * Makes text safe to print. Keys, values, rows and errors come from an application's users, who could
 * otherwise forge lines of output, send escape codes to the operator's terminal, or reverse the direction of
 * a line.
 *
 * Such characters become escape sequences, as in a node's log. The sequences are those of JSON, so escaped
 * JSON still has the same value.
 */
import { ErrorText } from "@effect-raft/core/unstable"

/** Escapes text that must stay on one line. */
export const escape: (text: string) => string = ErrorText.escape

/** Escapes everything but line breaks and tabs, so that the text keeps its layout. */
export const escapeLines = (text: string): string => text.replaceAll(/[^\n\t]+/g, escape)

/** Formats a value as JSON. `JSON.stringify` alone escapes only the control characters below U+0020. */
export const toJson = (value: unknown, indent?: number): string =>
  escapeLines(JSON.stringify(value, undefined, indent))
