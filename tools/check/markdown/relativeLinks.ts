/** Finds the relative links of a Markdown text, so that a check can see whether they lead anywhere. */
import { withoutCodeBlocks } from "./codeBlocks.ts"

export interface Link {
  /** The decoded path. It is empty in a link to a heading of the same page. */
  readonly path: string
  /** What follows the `#`, if the link has one. */
  readonly anchor: string | undefined
}

/** The end of a link or an image, `](path#anchor)`. It captures the path and the optional anchor. */
const linkTarget = /\]\(([^)\s#]*)(?:#([^)\s]*))?\)/g
const urlScheme = /^[a-z]+:/i
const inlineCode = /`[^`\n]*`/g

/** Returns the links and images of `markdown`. It leaves out URLs, and anything inside code. */
export const findLinks = (markdown: string): ReadonlyArray<Link> => {
  const prose = withoutCodeBlocks(markdown).replaceAll(inlineCode, "")
  const links = Array.from(prose.matchAll(linkTarget), ([, path = "", anchor]) => ({
    path: decodeURI(path),
    anchor
  }))
  return links.filter(({ path }) => !urlScheme.test(path))
}

/** Returns the paths of the other files to which `markdown` links. */
export const relativeLinks = (markdown: string): ReadonlyArray<string> =>
  findLinks(markdown)
    .map(({ path }) => path)
    .filter((path) => path !== "")
