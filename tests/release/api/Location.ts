/**
 * A _location_ says where in the API the walk of TypeChanges.ts has found a type, and whether users supply or
 * receive the values there. That decides whether an addition breaks their code: a new required member breaks
 * those who supply an object, and a new case of a union breaks those who receive it.
 */
import type { Symbol } from "typescript/sync"
import { isDeclaredIn } from "./Symbols.ts"

export interface Location {
  /**
   * The way from the module to the type, with which a line of the report begins. `.a` is a member or an
   * export, `(a)` a parameter, `()` a result, `[]` an index signature, and `<>` or `<T>` a type parameter.
   */
  readonly path: string
  /** Whether users supply the values of the type, as for a function's argument, instead of receiving them. */
  readonly isInput: boolean
  /** Whether the path leads through a member of a port (see `isPortMember`). */
  readonly isInPort: boolean
  /**
   * Where the walk last stepped into a type argument, a step that `path` doesn't show. For an export of type
   * `Set<User>`, it is "Nowhere" for the set, "Here" for `User`, and "Earlier" for the members of `User`.
   */
  readonly enteredTypeArgument: "Nowhere" | "Here" | "Earlier"
}

export const atModule = (name: string): Location => ({
  path: name,
  isInput: false,
  isInPort: false,
  enteredTypeArgument: "Nowhere"
})

/** The location one step further along the path. */
export const within = (parent: Location, step: string): Location => ({
  ...parent,
  path: parent.path + step,
  enteredTypeArgument: parent.enteredTypeArgument === "Nowhere" ? "Nowhere" : "Earlier"
})

export const atMember = (parent: Location, name: string, member: Symbol): Location => ({
  ...within(parent, `.${name}`),
  isInPort: parent.isInPort || isPortMember(member)
})

/**
 * A parameter reverses the direction: users supply the arguments of our functions, but they receive those of
 * their own callbacks.
 */
export const atParameter = (parent: Location, { name }: Symbol): Location => ({
  ...within(parent, `(${name})`),
  isInput: !parent.isInput
})

export const atTypeArgument = (parent: Location): Location => ({ ...parent, enteredTypeArgument: "Here" })

/** Whether the type here is not the one at `path`, but one of its type arguments. */
export const isTypeArgument = (location: Location): boolean => location.enteredTypeArgument === "Here"

/**
 * Whether a union may gain cases here, which is so if users supply its values and never receive them. That
 * rules out two kinds of input: users receive the arguments of a port that they implement, and they may
 * receive a type argument, as in `Listener<Event>`.
 */
export const mayWiden = (location: Location): boolean =>
  location.isInput && !location.isInPort && !isInTypeArgument(location)

/** Whether the path leads through a type argument, or ends at one. */
export const isInTypeArgument = (location: Location): boolean => location.enteredTypeArgument !== "Nowhere"

/** Whether users must supply this member. Usually its object's location says so, with two exceptions. */
export const isSuppliedByUsers = (member: Symbol, { isInput }: Location): boolean => {
  if (isPortMember(member)) return true
  // Users receive a handler's `meta`, although it is a type argument of an input.
  if (isDeclaredIn(member, /\/ApplyMeta\.d\.ts$/i)) return false
  return isInput
}

/** The _ports_ are the interfaces that users implement and pass as layers, such as storage and transport. */
const isPortMember = (member: Symbol): boolean =>
  isDeclaredIn(member, /\/(ports\/\w+|stores\/Service)\.d\.ts$/i)
