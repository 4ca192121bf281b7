/**
 * Tests the check of our public API (Declarations.ts and TypeChanges.ts): it must report each kind of
 * breaking change, and stay silent about harmless ones.
 *
 * Each case is a tiny declaration file, in which `«old|new»` marks what differs between two releases. For
 * example, `a«?|»: 1` is first `a?: 1` and then `a: 1`. Only the first `|` within the marks is the separator.
 * All cases become modules of one made-up package, which the real compiler reads once.
 */
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import { afterAll, beforeAll, expect, it } from "vitest"
import * as Declarations from "./Declarations.ts"

/**
 * A case that imitates the type of a state machine's methods. The old version has the methods `a` and `b`,
 * whose payloads are `{}` and `1`. The new version adds `c`, and inherits the methods with these `payloads`.
 */
const newVersionInheriting = (payloads: string) =>
  `type M<T> = { [K in keyof T]: (o: T[K]) => void }; export const m: «M<{ a: {} }> & M<{ b: 1 }>|M<{ c: 1 }> & M<{}> & Omit<M<${payloads}>, "c">»`

interface Case {
  /** What has changed, for the test's title. */
  readonly change: string
  readonly code: string
  /** The folder of the declaration file. Default: "src". The check recognizes a port by its folder. */
  readonly folder?: "src" | "ports"
}

/** `report` is a part of the one line that the check must report. */
const breakingCases: ReadonlyArray<Case & { readonly report: string }> = [
  {
    change: "a renamed interface",
    code: "export interface «A|B» {}",
    report: ".A was removed"
  },
  {
    change: "a class that is now exported only as a type",
    code: "declare class A {}; export «|type» { A }",
    report: ".A was removed"
  },
  {
    change: "a renamed method of an unexported interface that a function returns",
    code: "interface S { «get|read»(): void }; export const f: () => Promise<S>",
    report: ".f().get was removed"
  },
  {
    change: "a removed optional option",
    code: "export const f: (o: { «a?: 1;|» b: 1 }) => void",
    report: ".f(o).a was removed"
  },
  {
    change: "an optional option that has become required",
    code: "export const f: (o: { a«?|»: 1 }) => void",
    report: ".f(o).a is now required"
  },
  {
    change: "a member of a result that has become optional",
    code: "export const f: () => { a«|?»: 1 }",
    report: ".f().a is now optional"
  },
  {
    change: "a new required option",
    code: "export const f: (o: { a: 1«|; b: 1» }) => void",
    report: ".f(o).b is new and required"
  },
  {
    change: "an optional parameter that has become required",
    code: "export const f: (o«?|»: 1) => void",
    report: ".f(o) is now required"
  },
  {
    change: "a mapped type whose members are no longer optional",
    code: "export type A<T> = { [K in keyof T]«?|»: T[K] }",
    report: ".A has changed which of its members are optional"
  },
  {
    change: "the lost default of a type parameter that only a hidden member uses",
    code: "export interface A<T« = 1|»> { '~types': T }",
    report: ".A<T> has lost its default"
  },
  {
    change: "options that must now also be callable",
    code: "export const f: (o: { a: 1 }«| & { c?: 1; (): void }») => void",
    report: ".f(o) has changed from"
  },
  {
    change: "options that must now also be a constructor",
    code: "export const f: (o: { a: 1 }«| & { c?: 1; new (): object }») => void",
    report: ".f(o) has changed from"
  },
  {
    change: "a new case for a function that is both an export and a type argument",
    code: "type H = (e: 1 | 2«| | 3») => void; type Register<T> = (x: T) => void; export const h: H; export const register: Register<H>",
    report: "can now also be 3"
  },
  {
    change: "a removed parameter",
    code: "export const f: («o: 1|») => void",
    report: ".f(o) was removed"
  },
  {
    change: "a changed return type",
    code: "export const f: () => «string|number»",
    report: ".f() has changed from string to number"
  },
  {
    change: "a result that is now another generic type",
    code: "export const f: () => «Array|Set»<1>",
    report: ".f() has changed from T[] to Set<T>"
  },
  {
    change: "a narrower constraint of a type parameter",
    code: "export const f: <T extends «unknown|string»>() => void",
    report: ".f<> has changed from unknown to string"
  },
  {
    change: "a removed overload",
    code: "export function f(): 1; «export function f(a: 1): 2|»",
    report: ".f has lost a signature"
  },
  {
    change: "a new case of a tagged union",
    code: "export type A = { _tag: 'a' } | { _tag: 'b' }«| | { _tag: 'c' }»",
    report: '.A can now also be "c"'
  },
  {
    change: "a parameter that has lost a case",
    code: "export const f: (a: 1 | 2 | «3|never») => void",
    report: ".f(a) can no longer be 3"
  },
  {
    change: "a new case that a user's callback receives",
    code: "export const f: (listener: (event: 1 | 2«| | 3») => void) => void",
    report: ".f(listener)(event) can now also be 3"
  },
  {
    change: "a new case in a parameter's type argument",
    code: "type Listener<E> = (event: E) => void; export const f: (listener: Listener<1 | 2«| | 3»>) => void",
    report: ".f(listener) has a type argument that can now also be 3"
  },
  {
    change: "a new case in a member of a parameter's type argument",
    code: "type Listener<E> = (event: E) => void; export const f: (listener: Listener<{ kind: 1 | 2«| | 3» }>) => void",
    report: ".kind can now also be 3"
  },
  {
    change: "a new case of a union that is both a parameter and a type argument",
    code: "type E = 1 | 2«| | 3»; type Listener<A> = (event: A) => void; export const f: (a: E, listener: Listener<E>) => void",
    report: ".f(listener) has a type argument that can now also be 3"
  },
  {
    change: "a new case of a union that users both supply and receive",
    code: "type A = 1 | 2«| | 3»; export const f: (a: A) => A",
    report: ".f() can now also be 3"
  },
  {
    change: "a new case in the parameter of a port's method",
    code: "export interface Storage { write(batch: { kind: 1 | 2«| | 3» }): void }",
    folder: "ports",
    report: ".Storage.write(batch).kind can now also be 3"
  },
  {
    change: "a renamed member within a conditional type within a mapped type",
    code: "export type A<T> = { [K in keyof T]: T[K] extends 1 ? { «a|b»: 1 } : never }",
    report: ".A.a was removed"
  },
  {
    change: "an optional option that no longer accepts an explicit undefined",
    code: "export const f: (o: { a?: 1 | «undefined|never» }) => void",
    report: ".f(o).a can no longer be undefined"
  },
  {
    change: "a new required member of an `Options` type that is only used as a type argument",
    code: "type M<O> = (o: O) => 1; interface Options { «|b: 1» }; export const f: M<Options>",
    report: ".f.b is new"
  },
  {
    change: "a type parameter that is no longer const",
    code: "export const f: <«const|» T>(a: T) => T",
    report: "is no longer const"
  },
  {
    change: "an array parameter that has become a rest parameter",
    code: "export const f: («|...»a: string[]) => void",
    report: ".f(a) is now a rest parameter"
  },
  {
    change: "a new type parameter without a default",
    code: "export interface A<T«|, U»> { a: T«|; b: U» }",
    report: ".A<U> is new and required"
  },
  {
    change: "a type parameter that has moved to another position",
    code: "export type A<«|U = 1,» T = 1> = { a: T }",
    report: ".A<T> was moved or removed"
  },
  {
    change: "a change in a generic mapped type within an intersection",
    code: "type M<T> = { [K in keyof T]: «1|2» }; export type A<T> = M<T> & Record<'a', 1>",
    report: "from 1 to 2"
  },
  {
    change:
      "a change in a generic mapped type whose first argument is `{}`, in an intersection with a method",
    code: "type M<D, T> = { [K in keyof T]: «1|2» }; export type A<T> = M<{}, T> & Record<'a', () => 1>",
    report: "from 1 to 2"
  },
  {
    change: "a new required member of an `Options` type within an intersection of mapped types",
    code: "type M<T> = { [K in keyof T]: 1 }; interface Options { a: 1«|; c: 1» }; export type A = M<Options> & M<{ b: 1 }>",
    report: ".c is new and required"
  },
  {
    change: "a new operand of an intersection that narrows an optional member",
    code: "export const f: (o: { a?: number }«| & { a?: 1 }») => void",
    report: ".f(o) has changed from"
  },
  {
    change: "a function's new type parameter without a default",
    code: "export const f: <T«|, U»>(a: T) => void",
    report: ".f<> has changed from nothing to U"
  },
  {
    change: "a change in a state machine's exported state",
    code: "export interface S { «a|b»: 1 }; export const m: { Node: Set<S>; '~types': { state: S } }",
    report: ".S.a was removed"
  },
  {
    change: "a changed type argument",
    code: "export const a: Set<«1|2»>",
    report: ".a has a type argument that has changed from 1 to 2"
  },
  {
    change: "a renamed method that a state machine's new version inherits",
    code: newVersionInheriting("{ a: {}; renamed: 1 }"),
    report: ".m.b was removed"
  },
  {
    change: "a changed payload of an inherited method",
    code: newVersionInheriting("{ a: {}; b: 2 }"),
    report: ".m.b(o) has changed from 1 to 2"
  },
  {
    change: "a new required field in the payload of an inherited method",
    code: newVersionInheriting("{ a: { more: 1 }; b: 1 }"),
    report: ".m.a(o).more is new and required"
  },
  {
    change: "a member that now uses another of the renamed type parameters",
    code: "export type A<«T, U|X, Y»> = { a: «T|Y» }",
    report: ".A.a has changed from T to Y"
  },
  {
    change: "a changed constraint of a renamed type parameter",
    code: "export type A<«T extends 1|U extends 2»> = { a: «T|U» }",
    report: ".A.a has changed from 1 to 2"
  }
]

const harmlessCases: ReadonlyArray<Case> = [
  {
    change: "a state machine's new version that inherits its methods unchanged",
    code: newVersionInheriting("{ a: {}; b: 1 }")
  },
  {
    change: "a renamed type parameter of a type",
    code: "export type A<«T|Item»> = { a: «T|Item» }"
  },
  {
    change: "a renamed type parameter of a function",
    code: "export const f: <«T|Item»>(a: «T|Item») => void"
  },
  {
    change: "a new type parameter with a default",
    code: "export interface A<T«|, U = 1»> { a: T }"
  },
  {
    change: "a function's new type parameter with a default",
    code: "export const f: <T«|, U = 1»>(a: T) => void"
  },
  {
    change: "a new operand of an intersection that has only new optional members",
    code: "export const f: (o: { a: 1 }«| & { c?: 1 }», p: { a: 1 } &«| { c?: 1 } &» { b: 1 }) => void"
  },
  {
    change: "an optional option that now accepts an explicit undefined",
    code: "export const f: (o: { a?: 1 | «never|undefined» }) => void"
  },
  {
    change: "a new optional option and a new optional parameter",
    code: "export const f: (o: { a: 1«|; b?: 1» }«|, more?: 1») => void"
  },
  {
    change: "a parameter and an option that accept one more case",
    code: "export const f: (a: 1 | 2«| | 3», o: { b?: 1«| | 2» }) => void"
  },
  {
    change: "a parameter that has become a union with its old type",
    code: "export const f: (a: { b: 1 }«| | string») => void"
  },
  {
    change: "a change within `~types`",
    code: "export interface A { '~types': { state: «1|2» } }"
  },
  {
    change: "a change in a state machine's unexported state, which its `Node` has as a type argument",
    code: "interface S { «a|b»: 1 }; export const m: { Node: Set<S>; '~types': { state: S } }"
  },
  {
    change: "a new member of a result",
    code: "export const f: () => { a: 1«|; b: 1» }"
  },
  {
    change: "a new member and a new parameter that a user's callback receives",
    code: "export const f: (handler: (meta: { a: 1«|; log(): void» }«|, more: 1») => void) => void"
  },
  {
    change: "a renamed private member and a new export",
    code: "export class A { private «a|b»; c: 1 }«|; export const more: 1»"
  },
  {
    change: "a renamed member that is marked as internal",
    code: "export interface A {\n/** @internal */\n«a|b»: 1 }"
  },
  {
    change: "a renamed parameter whose unexported type is renamed too",
    code: "interface «A|B» { a: 1 }; export const f: («a: A|b: B») => void"
  }
]

/** The case at index 3 becomes the module `test/M3`, and so on. */
const cases: ReadonlyArray<Case> = [...breakingCases, ...harmlessCases]

const directory = NodeFs.mkdtempSync(`${NodeOs.tmpdir()}/effect-raft-api-`)

/** Writes the package `test` as it is before or after the changes. */
const writePackage = (side: "before" | "after") => {
  const folder = `${Declarations.packagesOf(directory, side)}/test`
  for (const name of ["src", "ports"]) NodeFs.mkdirSync(`${folder}/${name}`, { recursive: true })
  const stemOf = (at: number) => `${cases[at]!.folder ?? "src"}/${at}`
  const exports = Object.fromEntries(cases.map((_, at) => [`./M${at}`, `./${stemOf(at)}.js`]))
  // Only the old release has these two modules, for the last test.
  const removed = side === "before" ? { "./Removed": "./src/0.js", "./unstable": "./src/0.js" } : {}
  NodeFs.writeFileSync(`${folder}/package.json`, JSON.stringify({ exports: { ...exports, ...removed } }))
  for (const [at, { code }] of cases.entries()) {
    const declarations = code.replaceAll(/«(.*?)\|(.*?)»/g, side === "before" ? "$1" : "$2")
    // Without `export {}`, a declaration file would export everything that it declares.
    NodeFs.writeFileSync(`${folder}/${stemOf(at)}.d.ts`, `${declarations}\nexport {}`)
  }
}

/** What the check has reported for the whole package. */
let reports: ReadonlyArray<string> = []

beforeAll(() => {
  writePackage("before")
  writePackage("after")
  reports = Declarations.findChanges(directory)
})

afterAll(() => NodeFs.rmSync(directory, { recursive: true }))

const reportsFor = (testCase: Case) =>
  reports.filter((line) => line.startsWith(`test/M${cases.indexOf(testCase)}.`))

for (const testCase of breakingCases)
  it(`reports ${testCase.change}`, () => {
    expect(reportsFor(testCase)).toEqual([expect.stringContaining(testCase.report)])
  })

for (const testCase of harmlessCases)
  it(`does not report ${testCase.change}`, () => {
    expect(reportsFor(testCase)).toEqual([])
  })

it("reports a removed module, unless it is unstable", () => {
  expect(reports.filter((line) => !line.startsWith("test/M"))).toEqual(["test/Removed was removed"])
})
