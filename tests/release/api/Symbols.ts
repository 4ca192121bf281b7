/**
 * Small questions about the compiler's symbols, for the comparison of two releases (TypeChanges.ts). A symbol
 * stands for something that has a name, such as an export, a member or a parameter.
 */
import type { Declaration, ParameterDeclaration } from "typescript/ast"
import { type Checker, type Symbol, SymbolFlags } from "typescript/sync"

/** The syntax of the symbol's first declaration. */
export const declarationOf = (symbol: Symbol | undefined): Declaration | undefined =>
  symbol?.declarations[0]?.resolve()

export const isDeclaredIn = (symbol: Symbol | undefined, filePattern: RegExp): boolean =>
  symbol?.declarations.some(({ path }) => filePattern.test(path)) === true

/** Whether one of our packages declares the symbol, and not Effect or the standard library, for example. */
export const isOurs = (symbol: Symbol | undefined): boolean => isDeclaredIn(symbol, /\/@effect-raft\//)

export const isOptional = ({ flags }: Symbol): boolean => (flags & SymbolFlags.Optional) !== 0

export const isRequiredParameter = (parameter: Symbol): boolean => {
  const node = declarationOf(parameter) as ParameterDeclaration | undefined
  return node?.questionToken === undefined && node?.dotDotDotToken === undefined
}

export const isRestParameter = (parameter: Symbol): boolean =>
  (declarationOf(parameter) as ParameterDeclaration | undefined)?.dotDotDotToken !== undefined

/** Follows a re-export to the symbol that it names. */
export const resolveAlias = (checker: Checker, symbol: Symbol): Symbol =>
  symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

/**
 * Indexes members or exports by name. If a member's key is a JavaScript symbol, the compiler ends its name
 * with a number. That number differs between the releases, so it is dropped.
 */
export const byName = (symbols: ReadonlyArray<Symbol>): ReadonlyMap<string, Symbol> =>
  new Map(symbols.map((symbol) => [symbol.name.replace(/@\d+$/, ""), symbol]))
