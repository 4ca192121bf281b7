/** What all pages have in common. They load nothing from elsewhere, and text can never become a script. */
const policy = [
  ...["default-src 'none'", "script-src 'self'", "style-src 'self'", "font-src 'self'", "img-src data:"],
  ...["connect-src 'self'", "base-uri 'none'", "form-action 'none'"],
  ...["require-trusted-types-for 'script'", "trusted-types 'none'"]
].join("; ")

export const toHtml = (page: {
  readonly title: string
  /** The module that draws the page; none for a page that is only text. */
  readonly script?: string
  readonly body: string
}): string => `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8" />
    <meta name="viewport" content="width=device-width, initial-scale=1" />
    <meta http-equiv="Content-Security-Policy" content="${policy}" />
    <title>${page.title}</title>
    <link rel="icon" href="data:," />
    <link rel="stylesheet" href="look.css" />
    ${page.script === undefined ? "" : `<script type="module" src="${page.script}.js"></script>`}
  </head>
  ${page.body}
</html>
`
