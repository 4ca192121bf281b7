/**
 * The colours in which `status`, `up` and `chaos` show nodes on a terminal. They mean the same as on our web
 * pages, such as the dashboard: a colour stands for a Raft term, and red is reserved for what is down or
 * lost.
 *
 * If standard output is not a terminal, or NO_COLOR is set, text stays plain.
 */
import * as Effect from "effect/Effect"
import { TerminalCapabilities } from "effect/cli/TerminalCapabilities"

/** Each function returns its text, wrapped in the terminal's escape codes if colours are in use. */
export interface Colours {
  /** Shows the text in the colour of this term. */
  readonly ofTerm: (term: number, text: string) => string
  /** Shows a node's role in the colour of its term. For a leader, that colour fills the background. */
  readonly ofRole: (term: number, role: string) => string
  /** Shows the text in red. */
  readonly down: (text: string) => string
}

/**
 * Blue, orange, green, violet and yellow, as indexes into the terminal's palette of 256 colours. All are
 * readable on both black and white.
 */
const termPalette = [33, 166, 29, 98, 136]

// A _style_ is the parameter list of an ANSI escape code that sets how text looks (SGR).
const red = "31"
const boldAndInverse = "1;7"

/** Terms take the colours of the palette in turn, beginning with term 1. Term 0 looks like term 1. */
const styleOfTerm = (term: number): string => {
  const colour = termPalette[(Math.max(term, 1) - 1) % termPalette.length]
  return `38;5;${colour}`
}

/** Sets the style before the text, and resets it afterwards. */
const paint = (style: string, text: string): string => `\u001b[${style}m${text}\u001b[0m`

const coloured: Colours = {
  ofTerm: (term, text) => paint(styleOfTerm(term), text),
  ofRole: (term, role) =>
    paint(role === "Leader" ? `${boldAndInverse};${styleOfTerm(term)}` : styleOfTerm(term), role),
  down: (text) => paint(red, text)
}

const plain: Colours = {
  ofTerm: (_, text) => text,
  ofRole: (_, role) => role,
  down: (text) => text
}

/** The colours for standard output. */
export const forOutput: Effect.Effect<Colours> = Effect.map(
  TerminalCapabilities,
  ({ canAnimate, canColor }) => (canAnimate && canColor ? coloured : plain)
)
