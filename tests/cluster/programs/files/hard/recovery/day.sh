# SPDX-License-Identifier: GPL-2.0-only
# A user's day: each round compiles, commits, inserts a row and talks to a socket.
# shellcheck shell=bash disable=SC2016,SC2046,SC2064,SC2164

cd "$HOME"; git init -q .; git config user.name user; git config user.email user@localhost
printf 'program: main.o\n\t$(CC) -o $@ $^\n' >Makefile; echo db* >.gitignore
sqlite3 db 'pragma journal_mode = wal; create table t(x)' >/dev/null
socat UNIX-LISTEN:socket,fork PIPE 2>/dev/null & trap "kill $!" EXIT
# One connection keeps the database mapped and locked all day.
mkfifo "$1/sql"; sqlite3 -bail db <"$1/sql" & exec 3>"$1/sql"; database=$!
round=0
until [ -e "$1/stop" ]; do
    round=$((round + 1))
    echo "int main(void) { return $round % 100; }" >main.c; make -s
    ./program || test $? = $((round % 100))
    git add main.c Makefile; git commit -qm $round
    echo "insert into t values($round);" >&3
    test "$(echo $round | socat - UNIX-CONNECT:socket)" = $round
    echo $round >>log; echo $round >"$1/round"
done
exec 3>&-; wait $database
git fsck --strict --no-progress; test $(git rev-list --count HEAD) = $round; seq $round | cmp - log
test "$(sqlite3 db 'pragma integrity_check; select count(*) from t' | xargs)" = "ok $round"
