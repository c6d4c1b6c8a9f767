// The widget's own words. All but the English ones are model-translated.

const en = {
  chat: "Chat",
  close: "Close the chat",
  news: "There is a new message",
  message: "Write a message",
  send: "Send",
  attach: "Attach a file",
  assistant: "Automatic assistant",
  waiting: "Waiting for a colleague",
  offline: "No connection. Trying again.",
  large: "The file must have 1 byte to 10 MB.",
  expired: "Reload the page to go on.",
  refused: "This message could not be sent.",
};

const OTHERS: Record<string, string> = {
  ar: "المحادثة|إغلاق المحادثة|توجد رسالة جديدة|اكتب رسالة|إرسال|إرفاق ملف|المساعد الآلي|في انتظار أحد الموظفين|لا يوجد اتصال. جارٍ إعادة المحاولة.|يجب ألا يتجاوز الملف 10 ميغابايت.|أعد تحميل الصفحة للمتابعة.|تعذّر إرسال هذه الرسالة.",
  de: "Chat|Chat schließen|Neue Nachricht|Nachricht schreiben|Senden|Datei anhängen|Automatischer Assistent|Warten auf unser Team|Keine Verbindung. Neuer Versuch läuft.|Die Datei darf höchstens 10 MB haben.|Bitte laden Sie die Seite neu.|Diese Nachricht wurde nicht gesendet.",
  es: "Chat|Cerrar el chat|Hay un mensaje nuevo|Escriba un mensaje|Enviar|Adjuntar un archivo|Asistente automático|Esperando a un compañero|Sin conexión. Reintentando.|El archivo no puede superar 10 MB.|Recargue la página para continuar.|No se pudo enviar este mensaje.",
  zh: "在线客服|关闭对话|有新消息|输入消息|发送|添加文件|自动助手|正在等待人工客服|连接中断，正在重试。|文件不能超过 10 MB。|请刷新页面后继续。|这条消息未能发送。",
};

export function pickWords(language: string): typeof en {
  const texts = OTHERS[language.slice(0, 2).toLowerCase()]?.split("|") ?? [];
  const pairs = Object.entries(en).map(([key, text], index) => [key, texts[index] ?? text]);
  return Object.fromEntries(pairs);
}
