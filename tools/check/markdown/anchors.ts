/** Finds the anchors of a Markdown page, such as `a-slow-link` for the heading "A slow link". */
import { withoutCodeBlocks } from "./codeBlocks.ts"

/** Makes a heading's anchor as GitHub does, so that the same links work in the repository and on the site. */
export const slugify = (heading: string): string =>
  heading
    .trim()
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
    .replaceAll(" ", "-")

/** The `(target)` of a link in a heading, which is no part of the heading's text. */
const linkTarget = /(?<=\])\([^)]*\)/g

/** Returns the anchor of each heading. A repeated heading gets a suffix: `-1`, then `-2`, and so on. */
export const findAnchors = (markdown: string): ReadonlySet<string> => {
  const anchors = new Set<string>()
  for (const [, heading = ""] of withoutCodeBlocks(markdown).matchAll(/^#{1,6} (.*)/gm)) {
    const slug = slugify(heading.replaceAll(linkTarget, ""))
    let anchor = slug
    for (let repeat = 1; anchors.has(anchor); repeat++) anchor = `${slug}-${repeat}`
    anchors.add(anchor)
  }
  return anchors
}
