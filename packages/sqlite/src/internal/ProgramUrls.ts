/**
 * The URLs of the programs of the child process and of the worker threads. In a checkout those are the source
 * files. The published package has `data:` URLs with the whole programs instead (see
 * tools/build/sqlite-programs.ts), so that they work wherever an application's bundler puts this package.
 */
export const child: string = import.meta.url.replace(/[^/]*$/, "child/main.ts")
export const thread: string = import.meta.url.replace(/[^/]*$/, "files/ThreadProgram.ts")
