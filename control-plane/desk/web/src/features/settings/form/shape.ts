// Reduces a JSON Schema to the few shapes that the forms can show.

export type Json = string | number | boolean | null | undefined | Json[] | Values;
export interface Values {
  [key: string]: Json;
}

export interface Schema {
  type?: string | string[];
  enum?: (string | null)[];
  const?: string;
  anyOf?: Schema[];
  oneOf?: Schema[];
  items?: Schema;
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  patternProperties?: Record<string, Schema>;
  required?: string[];
}

export type Fields = Record<string, Shape>;
export type Shape = {
  /** It is left out when it is empty. */
  isOptional?: boolean;
} & (
  | { type: "string" | "number" | "boolean" | "unknown" }
  /** Any object, which is typed as JSON. */
  | { type: "json" }
  /** One text, or a table of them by language. */
  | { type: "text" }
  | { type: "choice"; options: string[]; takesNumber: boolean }
  | { type: "list" | "map"; item: Shape }
  | { type: "object"; fields: Fields }
  /** The key `kind` selects the other fields. */
  | { type: "union"; variants: Record<string, Fields> }
);

function fieldsOf({ properties = {}, required = [] }: Schema): Fields {
  const entries = Object.entries(properties).map(([name, schema]) => {
    const shape = shapeOf(schema);
    const isOptional = shape.isOptional || (shape.type !== "object" && !required.includes(name));
    return [name, { ...shape, isOptional }];
  });
  return Object.fromEntries(entries);
}

function shapeOfAlternatives(schemas: Schema[]): Shape {
  const [first] = schemas;
  if (first && schemas.length === 1) return shapeOf(first);
  const shapes = schemas.map(shapeOf);
  const types = shapes.map(({ type }) => type);
  if (types.join() === "string,map") return { type: "text" };
  if (types.every((type) => type === "choice" || type === "number")) {
    const options = shapes.flatMap((shape) => (shape.type === "choice" ? shape.options : []));
    return { type: "choice", options, takesNumber: types.includes("number") };
  }
  if (types.some((type) => type !== "object")) return { type: "unknown" };
  if (schemas.every((schema) => schema.properties?.kind?.const)) {
    const variants = schemas.map((schema) => {
      const { kind: _, ...fields } = fieldsOf(schema);
      return [schema.properties?.kind?.const, fields];
    });
    return { type: "union", variants: Object.fromEntries(variants) };
  }
  const properties = Object.assign({}, ...schemas.map((schema) => schema.properties));
  return { type: "object", fields: fieldsOf({ properties }) };
}

function shapeOfType(type: string | undefined, schema: Schema): Shape {
  if (type === "string" || type === "boolean" || type === "number") return { type };
  if (type === "integer") return { type: "number" };
  if (type === "array" && schema.items) return { type: "list", item: shapeOf(schema.items) };
  if (type !== "object") return { type: "unknown" };
  if (schema.additionalProperties === true && !schema.properties) return { type: "json" };
  const item = Object.values(schema.patternProperties ?? {})[0] ?? schema.additionalProperties;
  return typeof item === "object" && !schema.properties
    ? { type: "map", item: shapeOf(item) }
    : { type: "object", fields: fieldsOf(schema) };
}

export function shapeOf(schema: Schema): Shape {
  const alternatives = schema.anyOf ?? schema.oneOf;
  if (alternatives) {
    const others = alternatives.filter(({ type }) => type !== "null");
    return { ...shapeOfAlternatives(others), isOptional: others.length < alternatives.length };
  }
  const types = [schema.type].flat();
  const isOptional = types.includes("null");
  const options = (schema.enum ?? [schema.const]).flatMap((option) => option ?? []);
  if (options.length > 0) return { type: "choice", options, takesNumber: false, isOptional };
  const type = types.find((type) => type !== "null");
  return { ...shapeOfType(type, schema), isOptional };
}

/** Returns the top-level fields of a form. A channel's are in three schemas. */
export function formFields(schemas: Record<string, unknown>, form: string, isChannel = false) {
  const names = isChannel ? ["channel", "channel_policy", form] : [form];
  const { kind, ...fields }: Fields = Object.assign(
    {},
    ...names.map((name) => fieldsOf((schemas[name] ?? {}) as Schema)),
  );
  return isChannel || !kind ? fields : { kind, ...fields };
}

/** The value of a new entry. */
export function initialValue(shape: Shape): Json {
  switch (shape.type) {
    case "object": {
      const needed = Object.entries(shape.fields).filter(([, field]) => !field.isOptional);
      return Object.fromEntries(needed.map(([name, field]) => [name, initialValue(field)]));
    }
    case "union":
      return { kind: Object.keys(shape.variants)[0] };
    case "choice":
      return shape.options[0];
    default:
      return { list: [], map: {}, json: {}, number: 1, boolean: false }[shape.type as string] ?? "";
  }
}

export const asValues = (value: Json): Values =>
  value && typeof value === "object" && !Array.isArray(value) ? value : {};
export const asList = (value: Json): Json[] => (Array.isArray(value) ? value : []);
export const asText = (value: Json) => (typeof value === "object" ? "" : `${value ?? ""}`);
export const asTexts = (value: Json) => asList(value).map(asText);

/** Sets a key in its place, or removes it. */
export function withKey(values: Values, key: string, value: Json): Values {
  const entries = Object.entries({ ...values, [key]: value });
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

export const renameKey = (values: Values, from: string, to: string): Values =>
  Object.fromEntries(Object.entries(values).map(([key, it]) => [key === from ? to : key, it]));

/** Returns JSON that does not depend on the order of keys. */
export const canonical = (value: Json): string =>
  JSON.stringify(value, (_, it) =>
    it?.constructor === Object ? Object.fromEntries(Object.entries(it).sort()) : it,
  );
