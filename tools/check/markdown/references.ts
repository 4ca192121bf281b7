/**
 * Checks what refers to our pages, so that moving a page or rewording a heading cannot leave a reader at a
 * dead end. A reference is either a link in Markdown, or a _mention_: the path of a page in any other text,
 * such as a comment, an error message, an alert or a Dockerfile. Each check returns a message for each
 * problem.
 */
import { posix } from "node:path"
import { findAnchors } from "./anchors.ts"
import { findLinks } from "./relativeLinks.ts"

/** The anchors of each Markdown page, by the page's path from the root of the repository. */
export type Pages = ReadonlyMap<string, ReadonlySet<string>>

export const indexPages = (files: ReadonlyArray<string>, read: (file: string) => string): Pages =>
  new Map(files.map((file) => [file, findAnchors(read(file))]))

/**
 * Checks that each link of the page `file` leads to a file or folder that `exists`, and to a heading that its
 * page has. A link to a folder shows the folder's README. Anchors in other files, such as `#L3`, are
 * ignored.
 */
export const checkLinks = (
  file: string,
  markdown: string,
  pages: Pages,
  exists: (file: string) => boolean
): ReadonlyArray<string> =>
  findLinks(markdown).flatMap(({ anchor, path }) => {
    const target = path === "" ? file : posix.join(posix.dirname(file), path)
    if (!exists(target)) return [`${file}: ${path} leads nowhere`]
    const anchors = pages.get(target) ?? pages.get(posix.join(target, "README.md"))
    if (anchor === undefined || anchors === undefined || anchors.has(anchor)) return []
    return [`${file}: ${target} has no heading #${anchor}`]
  })

/** It captures the path and the optional anchor. The lookahead skips property accesses: `forge.md.sha256`. */
const mention = /(?<![\w./:-])([\w./:-]*\w\.md)(?!\.?\w)(?:#([\w-]+))?/g

/** What may precede the part of a path that we can check: `../`, or the folder of the installed docs. */
const uncheckedStart = /^(?:\.*\/)*(?:(?:node_modules\/)?effect-raft\/)?/

/** A URL, or a file of an installed package other than our docs. */
const foreignPath = /:|node_modules\//

/**
 * Checks each page that the text of `file` mentions. A mention often leaves out the first folders, as in
 * `operate/backup.md`, so it is enough that the path of some page ends with it, and that this page has the
 * heading.
 */
export const checkMentions = (file: string, text: string, pages: Pages): ReadonlyArray<string> =>
  Array.from(text.matchAll(mention)).flatMap(([, written = "", anchor]) => {
    const path = written.replace(uncheckedStart, "")
    if (foreignPath.test(path)) return []
    const candidates = Array.from(pages).filter(([page]) => `/${page}`.endsWith(`/${path}`))
    if (candidates.length === 0) return [`${file}: there is no page ${path}`]
    if (anchor === undefined || candidates.some(([, anchors]) => anchors.has(anchor))) return []
    return [`${file}: ${path} has no heading #${anchor}`]
  })
