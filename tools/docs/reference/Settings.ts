/**
 * Generates docs/reference/settings.md, which lists the options that a user can set.
 *
 * `SettingSections.ts` names the types that declare the options. An option's text comes from the docstring of
 * its field, in which a sentence that begins with "Default: " gives the default. Generating throws if a type
 * is not found, or if one of its fields has no docstring.
 *
 * Most options are set in TypeScript, where an editor shows the whole docstring. So the page has only its
 * first sentence, which must make sense alone. Options that are set as JSON get their whole docstring.
 */
import { code, joinBlocks, listNames, table } from "./Markdown.ts"
import { chapters, type Section } from "./SettingSections.ts"
import { type Field, fieldsOf } from "./Source.ts"

interface Option {
  readonly name: string
  readonly isRequired: boolean
  /** What the column "default" says: the default, that the option is required, or nothing. */
  readonly defaultText: string
  /** The sentences of the docstring, without those that give a default. */
  readonly meaning: ReadonlyArray<string>
}

const intro = `Write durations as \`"500 millis"\` and sizes as \`"4 MiB"\`. \`effect-raft serve --help\` lists the command's flags.
A table has only the first sentence about each option. Your editor shows the rest, with its limits and warnings.`

const bareNumbers = `## Durations without a unit

A duration that is a bare number means milliseconds. Where its expiry deletes or abandons something, a mistaken
unit would do silent harm, so these options refuse a positive number that is too small:

| a bare number must be at least | options |
| --- | --- |
| one day | an archive's \`retention\`, and \`keepFinished\` |
| one second | a job's \`timeout\`, \`gracePeriod\`, \`sessionTimeout\`, \`maxStopDelay\`, \`drainTimeout\`, and in \`sharding\`: \`shardLockExpiration\`, \`entityMaxIdleTime\`, \`entityRegistrationTimeout\` and \`entityTerminationTimeout\` |

If you do want a shorter time, write it with its unit.`

export const formatSettings = (): string => {
  const homeOf = findHomes(Object.values(chapters).flat())
  const blocks = Object.entries(chapters).flatMap(([title, sections]) => [
    `## ${title}`,
    ...sections.map((section) => formatSection(section, homeOf))
  ])
  return joinBlocks([intro, ...blocks, bareNumbers])
}

/**
 * Returns an option's _home_: the first section that has this option, with the same default and meaning. Only
 * the home describes the option, and later sections link there.
 */
type HomeOf = (option: Option) => Section

const findHomes = (sections: ReadonlyArray<Section>): HomeOf => {
  const homesByOption = new Map<string, Section>()
  for (const section of sections) {
    for (const option of readOptions(section)) homesByOption.getOrInsert(JSON.stringify(option), section)
  }
  return (option) => homesByOption.get(JSON.stringify(option))!
}

const formatSection = (section: Section, homeOf: HomeOf): string => {
  const options = readOptions(section)
  const own = options.filter((option) => homeOf(option) === section)
  const shared = options.filter((option) => homeOf(option) !== section)
  const [firstFile] = section.sources[0]!
  return joinBlocks([
    `### ${section.title}`,
    `${section.intro}. [Source](../../packages/${firstFile}).`,
    section.isSetAsJson ? formatInFull(own) : formatInBrief(own),
    ...Array.from(Map.groupBy(shared, homeOf), ([home, homed]) => formatLink(home, homed))
  ])
}

const formatInBrief = (options: ReadonlyArray<Option>): string =>
  table(
    ["option", "default", "meaning"],
    options.map(({ defaultText, meaning, name }) => [code(name), defaultText, meaning[0]])
  )

const formatInFull = (options: ReadonlyArray<Option>): string =>
  options.map((option) => `- ${formatNameAndDefault(option)}: ${option.meaning.join(" ")}`).join("\n")

const formatNameAndDefault = ({ defaultText, isRequired, name }: Option): string => {
  const boldName = `**${code(name)}**`
  if (defaultText === "") return boldName
  return isRequired ? `${boldName} (${defaultText})` : `${boldName} (default: ${defaultText})`
}

const formatLink = ({ title }: Section, options: ReadonlyArray<Option>): string => {
  const anchor = title.toLowerCase().replaceAll(",", "").replaceAll(" ", "-")
  return `It also takes ${listNames(options.map(({ name }) => name))}, as in [${title}](#${anchor}).`
}

// --- reading the options ------------------------------------------------------------------------------

const defaultPrefix = "Default: "

const readOptions = (section: Section): ReadonlyArray<Option> => {
  const fields = section.sources.flatMap(([file, start]) => fieldsOf(file, start))
  // A later field replaces an earlier one of the same name, as in a subinterface.
  const fieldsByName = new Map(fields.map((field) => [field.name, field]))
  return Array.from(fieldsByName.values(), (field) => ({
    name: field.name,
    isRequired: field.isRequired,
    defaultText: field.isRequired ? describeRequired(section, field) : describeDefault(field),
    meaning: field.sentences.filter((sentence) => !sentence.startsWith(defaultPrefix))
  }))
}

const describeRequired = ({ requiredWhen }: Section, { name }: Field): string => {
  const condition = requiredWhen?.[name]
  return condition === undefined ? "required" : `required ${condition}`
}

/** The docstring's default, such as "500 ms" for "Default: 500 ms.", or "" if it has none. */
const describeDefault = ({ name, sentences }: Field): string => {
  const defaults = sentences.filter((sentence) => sentence.startsWith(defaultPrefix))
  if (defaults.length > 1) throw new Error(`The docstring of ${name} must give its defaults in one sentence`)
  return defaults[0]?.slice(defaultPrefix.length, -".".length) ?? ""
}
