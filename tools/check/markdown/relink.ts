/**
 * Changes the relative links of a Markdown text, for a copy of it elsewhere. `to` returns the new target, or
 * `undefined` if the copy has none: then only the text of the link remains. Anchors stay, and so does
 * everything inside code.
 */
export const relink = (markdown: string, to: (target: string) => string | undefined): string =>
  markdown.replaceAll(
    /^```[\s\S]*?^```|`[^`\n]*`|!?\[([^\]]*)\]\(([^)\s#]+)(#[^)\s]*)?\)/gm,
    (found: string, text: string | undefined, target: string | undefined, anchor = "") => {
      if (text === undefined || target === undefined || /^[a-z]+:/i.test(target)) return found
      const moved = to(decodeURI(target))
      return moved === undefined ? text : found.replace(`(${target}${anchor})`, () => `(${moved}${anchor})`)
    }
  )
