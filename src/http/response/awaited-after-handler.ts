/** `Session.onStoring` while a handler runs whose caller awaits `storing` before it responds. Service calls then need not wait. */
export function awaitedAfterHandler(): void {}
