// The words of the website's script, which leaves out those of the frame.
import { launcher as ar } from "./ar";
import { launcher as de } from "./de";
import { launcher as en, type LauncherWords } from "./en";
import { launcher as es } from "./es";
import { launcher as fr } from "./fr";
import { launcher as id } from "./id";
import { launcher as ja } from "./ja";
import { launcher as ms } from "./ms";
import { launcher as pt } from "./pt";
import { launcher as th } from "./th";
import { launcher as vi } from "./vi";
import { launcher as zh } from "./zh";

const known: Record<string, LauncherWords> = { ar, de, en, es, fr, id, ja, ms, pt, th, vi, zh };

export const pickLauncherWords = (language: string) =>
  known[language.slice(0, 2).toLowerCase()] ?? en;
