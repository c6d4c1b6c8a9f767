export * from "./components";
export * from "./icons";
export * from "./text";
export * from "./url";
