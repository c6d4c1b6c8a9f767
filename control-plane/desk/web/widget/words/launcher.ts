// The words of the website's script, which leaves out those of the frame.
import { arLauncher as ar } from "./ar";
import { deLauncher as de } from "./de";
import { enLauncher as en, type LauncherWords } from "./en";
import { esLauncher as es } from "./es";
import { zhLauncher as zh } from "./zh";

const known: Record<string, LauncherWords> = { ar, de, en, es, zh };

export const pickLauncherWords = (language: string) =>
  known[language.slice(0, 2).toLowerCase()] ?? en;
