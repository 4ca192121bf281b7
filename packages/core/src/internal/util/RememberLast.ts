/**
 * Makes a pure function return its previous result if it gets the same argument again.
 *
 * @since 0.1.0
 * @category functions
 */
export const rememberLast = <A, B>(f: (argument: A) => B): ((argument: A) => B) => {
  let last: { readonly argument: A; readonly result: B } | undefined
  return (argument) => {
    if (last === undefined || last.argument !== argument) last = { argument, result: f(argument) }
    return last.result
  }
}
