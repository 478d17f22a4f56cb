# psql, with a new process for each request. See programs.mjs.
set -eu
ask() { psql --no-psqlrc --quiet --tuples-only --no-align --set ON_ERROR_STOP=1 "$@"; }
found=0
for id in $IDS; do
  count="SELECT count(*) FROM notes WHERE id = $id"
  insert="INSERT INTO notes VALUES ($id)"
  case ${WRITE_URL:+writes}$((id % 2)) in
    writes0) ask --command "$insert" "$WRITE_URL" ;;
    writes1) ask --single-transaction --command "$count" --command "$insert" "$WRITE_URL" >/dev/null ;;
  esac
  rows=$(ask --command "$count" "$READ_URL")
  found=$((found + rows))
done
echo "$found"
