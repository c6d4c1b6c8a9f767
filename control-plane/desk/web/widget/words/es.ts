// Spanish, model-translated.
import type { LauncherWords, Words } from "./en";

export const esLauncher: LauncherWords = {
  chat: "Chat",
  close: "Cerrar el chat",
  news: "Mensajes nuevos",
};

export const es: Words = {
  message: "Escriba un mensaje",
  send: "Enviar",
  attach: "Adjuntar un archivo",
  assistant: "Asistente automático",
  offline: "Sin conexión. Reintentando.",
  large: "El archivo no puede superar 10 MB.",
  expired: "Recargue la página para continuar.",
  refused: "No se pudo enviar este mensaje.",
  sound: "Sonido",
  newChat: "Empezar un chat nuevo",
  waiting: "Enseguida le atendemos.",
  usualWait: (time) => `Espera aproximada: ${time}.`,
  busy: "Estamos tardando más de lo habitual.",
  closed: "Ahora estamos cerrados.",
  leaveMessage: "Deje un mensaje y le responderemos al volver.",
  willReply: "Le responderemos al volver.",
  leaveAddress: "Déjenos su dirección y le responderemos por correo.",
  back: (day, time) => `Volvemos: ${day}, ${time}`,
  hours: "Horario",
  timeZone: "En su zona horaria",
  closedDay: "Cerrado",
  name: "Nombre",
  optionalName: "Nombre (opcional)",
  address: "Correo electrónico",
  purpose: "Lo usamos para responderle.",
  start: "Empezar el chat",
  replyByMail: "Responderme por correo",
  willMail: (email) => `Si se va, le responderemos a ${email}.`,
  change: "Cambiar",
  wrongAddress: "No se pudo guardar esta dirección.",
  joined: (name) => `${name} se ha unido`,
  typing: "Estamos escribiendo",
  ended: "El chat ha terminado",
};
