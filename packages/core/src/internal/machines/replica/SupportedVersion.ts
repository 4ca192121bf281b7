/** How a node tells its peers which state machines it has, and the highest version of each that it supports. */
import type { Machine } from "../definition/Machine.ts"
import type { MachineConfig } from "../model/MachineConfig.ts"

type Versioned = Pick<Machine, "id" | "firstVersion" | "version">

/** The transport attribute. Its value lists `id:version`, separated by commas. */
const attribute = "machines"

export const highest = ({ firstVersion, version }: Versioned, config: MachineConfig): number =>
  Math.max(firstVersion, Math.min(version, config.maxMachineVersion))

const find = (attributes: Readonly<Record<string, string>>, { id }: Versioned) =>
  attributes[attribute]?.split(",").find((each) => each.startsWith(`${id}:`))

export const toAttributes = (
  machines: ReadonlyArray<Versioned>,
  config: MachineConfig
): Record<string, string> => ({
  [attribute]: machines.map((machine) => `${machine.id}:${highest(machine, config)}`).join()
})

/** The version that a peer announces; -1 if it lacks the machine, or has not connected. */
export const fromAttributes = (attributes: Readonly<Record<string, string>>, machine: Versioned): number => {
  const version = Number(find(attributes, machine)?.split(":")[1])
  return Number.isSafeInteger(version) && version >= 0 ? version : -1
}
