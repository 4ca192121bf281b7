/**
 * The URL of the child's program. In a checkout that is the source file. The published package has a `data:`
 * URL with the whole program instead (see tools/build/child.ts), so that it works wherever an application's
 * bundler puts this package.
 */
export const url: string = import.meta.url.replace(/[^/]*$/, "main.ts")
