import { addNote } from '../../../notes'

/** Answers first and writes afterwards, as a chat does that saves its reply at the end. */
export async function POST(request: Request) {
  const text = await request.text()
  const body = new ReadableStream<string>({
    async start(controller) {
      controller.enqueue('saving, ')
      await new Promise(resolve => setTimeout(resolve, 20))
      await addNote(text)
      controller.enqueue('saved')
      controller.close()
    },
  })
  return new Response(body.pipeThrough(new TextEncoderStream()), { headers: { 'Content-Type': 'text/plain' } })
}
