/** The HTML document around the body of the dashboard, the learn page and its text pages. */

/**
 * A page may load nothing from another origin. The last two directives forbid DOM calls that turn a string
 * into markup or code, such as setting `innerHTML`, so that text which a page shows can never become a
 * script.
 */
const contentSecurityPolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "font-src 'self'",
  "img-src data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'"
].join("; ")

/** Returns the whole document of a page. It escapes nothing, so the title and the body must be valid HTML. */
export const toHtml = (page: {
  readonly title: string
  /** The name of the module that draws the page, without `.js`. A page that is only text has none. */
  readonly script?: string
  /** The `<body>` element, including its tags. */
  readonly body: string
}): string => `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8" />
    <meta name="viewport" content="width=device-width, initial-scale=1" />
    <meta http-equiv="Content-Security-Policy" content="${contentSecurityPolicy}" />
    <title>${page.title}</title>
    <link rel="icon" href="data:," />
    <link rel="stylesheet" href="look.css" />
    ${page.script === undefined ? "" : `<script type="module" src="${page.script}.js"></script>`}
  </head>
  ${page.body}
</html>
`
