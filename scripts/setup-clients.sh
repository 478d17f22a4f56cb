#!/usr/bin/env bash
# Installs the clients in other languages that the proxy's tests use if they find them. All of them are optional. Django, psycopg,
# SQLAlchemy and asyncpg come from conda-forge, into .tmp/python of this checkout; that takes micromamba. Prisma comes from npm, into
# .tmp/prisma. Rails, JDBC with Hikari and Spring, PHP's PDO and Go's pgx and lib/pq come from Debian; that takes root.
set -euo pipefail

own=$(cd "$(dirname "$0")/.." && pwd)/.tmp
python=$own/python
prisma=$own/prisma

if [[ -x $python/bin/django-admin ]]; then
  echo "setup-clients: Python's clients are in $python already."
elif ! command -v micromamba >/dev/null; then
  echo "setup-clients: left out Python's clients: there is no micromamba here."
else
  # An interrupted installation may have left a part.
  rm -rf "$python"
  if micromamba create --yes --quiet --no-pyc --prefix "$python" --override-channels --channel conda-forge django psycopg sqlalchemy asyncpg; then
    echo "setup-clients: installed Python's clients from conda-forge in $python."
  else
    rm -rf "$python"
    echo "setup-clients: left out Python's clients: micromamba failed."
  fi
fi

if [[ -x $prisma/node_modules/.bin/prisma ]]; then
  echo "setup-clients: Prisma is in $prisma already."
elif npm install --prefix "$prisma" --silent --no-audit --no-fund --ignore-scripts --prefer-offline {prisma,@prisma/client,@prisma/adapter-pg}@7.10.1; then
  echo "setup-clients: installed Prisma in $prisma."
else
  rm -rf "$prisma"
  echo 'setup-clients: left out Prisma: npm failed.'
fi

packages=(ruby ruby-activerecord ruby-railties ruby-webrick ruby-pg php-cli php-pgsql libpostgresql-jdbc-java libhikaricp-java libspring-jdbc-java libspring-transaction-java)
packages+=(golang-go golang-github-jackc-pgx-v4-dev golang-github-lib-pq-dev)
command -v javac >/dev/null || packages+=(default-jdk-headless)

nothing() {
  echo "setup-clients: installed no Debian packages: $1."
  exit 0
}

command -v apt-get >/dev/null && command -v dpkg-query >/dev/null || nothing 'there is no apt-get here'
missing=()
for package in "${packages[@]}"; do
  [[ $(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>/dev/null) == installed ]] || missing+=("$package")
done
[[ ${#missing[@]} -gt 0 ]] || nothing 'all are installed already'
[[ $(id -u) -eq 0 ]] || nothing "installing ${missing[*]} takes root"

apt=(apt-get --quiet --quiet -o DPkg::Lock::Timeout=300)
export DEBIAN_FRONTEND=noninteractive
"${apt[@]}" update
"${apt[@]}" install --yes --no-install-recommends --no-upgrade "${missing[@]}"
echo "setup-clients: installed ${missing[*]}."
