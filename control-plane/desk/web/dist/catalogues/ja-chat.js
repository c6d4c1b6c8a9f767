/*! Generated from control-plane/desk/web by `npm run build`. Do not edit. */
var o={chat:"チャット",close:"チャットを閉じる",news:"新着メッセージ"},a={message:"メッセージを入力",send:"送信",attach:"ファイルを添付",assistant:"自動アシスタント",offline:"接続できません。再試行しています。",large:"ファイルは1バイト以上10 MB以下にしてください。",type:"この形式のファイルは送信できません。",expired:"ページを再読み込みしてください。",tooLong:(e,s)=>`現在${e}文字です。${s}\
文字以内にしてください。`,refused:"このメッセージを送信できませんでした。",sound:"通知音",newChat:"新しいチャットを始める",waiting:"まもなく担当者が対応いたします。",usualWait:e=>`待ち時間は約${e}です。`,busy:"通常よりお時間をいただいております。",closed:"ただいま営業時間外です。",leaveMessage:"メッセージを残していただければ、営業再開後に返信いたします。",willReply:"営\
業再開後に返信いたします。",leaveAddress:"メールアドレスをご入力いただければ、メールで返信いたします。",back:(e,s)=>`${e} ${s}に再開します`,hours:"営業時間",timeZone:"お客様の現地時間",closedDay:"休業",name:"お名前",optionalName:"お名前（任意）",address:"メールアドレス",purpose:"返信のために使用します。",start:"チャットを開始",replyByMail:"メールで返信を受け取る",willMail:e=>`ページを離れた場合は ${e}\
 に返信いたします。`,change:"変更",wrongAddress:"このアドレスを保存できませんでした。",joined:e=>`${e}が参加しました`,typing:"返信を入力中です",ended:"チャットは終了しました",help:"ヘルプセンター",greeting:`こんにちは。
お困りですか？`,chatWithUs:"チャットで相談",usualReply:e=>`通常${e}以内に返信します`,nobody:"ただいま担当者が不在です。",person:"担当者と話す"};export{o as launcher,a as words};
