/** Generates random SQL scripts from a grammar. */

/** The alternatives for each name. An alternative may refer to other names, as `<name>`. */
export type Grammar = Readonly<Record<string, ReadonlyArray<string>>>

/** Replaces each `<name>` in the text with one of its alternatives. `draw` returns a number in [0, 1). */
export const expand = (grammar: Grammar, text: string, draw: () => number): string =>
  text.replaceAll(/<(\w+)>/g, (_, name: string) => {
    const alternatives = grammar[name]!
    return expand(grammar, alternatives[Math.floor(draw() * alternatives.length)]!, draw)
  })
