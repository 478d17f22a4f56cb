import { save, saveAndShow } from './actions'

export default function Home() {
  return (
    <form action={save}>
      <input name="text" aria-label="Note" />
      <button type="submit">Save</button>
      <button type="submit" formAction={saveAndShow}>
        Save and show
      </button>
    </form>
  )
}
