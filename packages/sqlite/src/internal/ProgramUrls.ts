/**
 * The URLs of the two programs that run SQL off the node's event loop: that of the child process, and that of
 * the worker threads.
 *
 * In a checkout, they point to the source files. In the published package, `tools/build/sqlite-programs.ts`
 * replaces this module with one whose `data:` URLs contain the whole programs, so that they work wherever an
 * application's bundler puts this package.
 */
export const child: string = import.meta.url.replace(/[^/]*$/, "child/main.ts")
export const thread: string = import.meta.url.replace(/[^/]*$/, "files/ThreadProgram.ts")
