/**
 * Colours and symbols that the dashboard shares with the page "Learn Raft" (`apps/learn`). In the pictures of
 * both pages, a colour stands for a Raft term and for nothing else.
 */

/** `look.css` in this folder defines the colours as the classes `t1` to `t5`. */
const colourCount = 5

/** The CSS class for the colour of a term. The colours repeat, and term 0 has the colour of term 1. */
export const colourOf = (term: number): string => `t${((Math.max(term, 1) - 1) % colourCount) + 1}`

/** The SVG path of a ✓, centred on the origin. */
export const tick = "M-4.5 .5 -1.2 3.8 4.8 -3.6"
/** The SVG path of a ✗, centred on the origin. */
export const cross = "M-4 -4 4 4M4 -4 -4 4"
