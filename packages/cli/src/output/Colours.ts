/**
 * The colours of text on a terminal. They have the meaning that they have on the pages: a colour is a term,
 * and red is only for what is down or lost. Where the output is no terminal, or NO_COLOR is set, there are
 * none.
 */
import * as Effect from "effect/Effect"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"

export interface Colours {
  readonly ofTerm: (term: number, text: string) => string
  /** The role of a node in a term. A leader is filled, as on the pages. */
  readonly ofRole: (term: number, role: string) => string
  readonly down: (text: string) => string
}

/** Five colours in turn: blue, orange, green, violet, yellow. They can be read on black and on white. */
const terms = [33, 166, 29, 98, 136]

const colourOf = (term: number): string => `38;5;${terms[(Math.max(term, 1) - 1) % terms.length]}`

const paint = (codes: string, text: string): string => `\u001b[${codes}m${text}\u001b[0m`

const coloured: Colours = {
  ofTerm: (term, text) => paint(colourOf(term), text),
  ofRole: (term, role) => paint(role === "Leader" ? `1;7;${colourOf(term)}` : colourOf(term), role),
  down: (text) => paint("31", text)
}

const none: Colours = {
  ofTerm: (_, text) => text,
  ofRole: (_, role) => role,
  down: (text) => text
}

/** The colours for standard output. */
export const forOutput: Effect.Effect<Colours> = Effect.map(
  TerminalCapabilities,
  ({ canAnimate, canColor }) => (canAnimate && canColor ? coloured : none)
)
