namespace ShardForge.Tests.Simulation;

/// <summary>Ledgers that only a lock keeps correct, one for each kind of lock.</summary>
/// <remarks>
/// A holder reads the highest number and adds the next under a key of its own, so no two holders ever write the same key. No number may
/// occur twice. All transactions take their locks in one order, so there is never a deadlock.
/// </remarks>
internal sealed class LedgerWorkload(Dice dice) : Workload
{
    private const int KeyLock = -1;
    private const CallKind Kind = CallKind.Writes | CallKind.MayTimeOut;

    // A holder of the weaker lock adds nothing, but joins the queues.
    private static readonly (string Exclusive, string Weaker)[] s_locks =
    [
        ("select from mutex where id = 0 for update", "select from mutex where id = 0 for key share"),
        ("select from mutex where id = 1 for no key update", "select from mutex where id = 1 for share"),
        ("lock table gate in exclusive mode", "lock table gate in row share mode"),
        ("lock table door in share row exclusive mode", "lock table door in share mode"),
        ("select pg_advisory_xact_lock(1)", "select pg_advisory_xact_lock_shared(1)"),
    ];

    private readonly int[] _kinds = dice.Some(Enumerable.Range(KeyLock, s_locks.Length + 1), dice.Between(1, 3));
    private readonly int _deadlockMilliseconds = dice.Pick(1, 1, 10, 1_000);
    private readonly Outcomes _entries = new("entry of a ledger");
    private readonly Dictionary<(int Kind, long Number), int> _acknowledged = [];

    public override IEnumerable<Func<Client, Task>> Roles => [HoldAsync, HoldAgainAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync("""
        create table mutex (id int primary key); insert into mutex values (0), (1); create table gate (); create table door ();
        create table ledger (id int primary key, kind int, n bigint); create index on ledger (kind, n);
        create table receipts (entry int, copy int, primary key (entry, copy))
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?[]> entries = await sql.QueryAsync("select id, kind, n from ledger");
        await foreach ((string key, string number) in db.ScanStringsAsync("ledger/"))
            entries.Add([key["ledger/".Length..], $"{KeyLock}", number]);
        _entries.Check(entries.Select(static entry => entry[0]));
        if (entries.GroupBy(static each => (each[1], each[2])).FirstOrDefault(static each => each.Count() > 1) is { } same)
            Report.Fail($"The entries {string.Join(" and ", same.Select(static each => each[0]))} have missed each other under one lock.");
    }

    private Task HoldAgainAsync(Client client) => HoldAsync(client);

    private async Task HoldAsync(Client client)
    {
        int kind = client.Dice.Pick(_kinds);
        if (kind != KeyLock && client.Dice.OneIn(4))
        {
            await client.SqlAsync($"runs {s_locks[kind].Weaker}", Kind, async sql =>
            {
                await LockAsync(client, sql, kind, s_locks[kind].Weaker);
                await sql.QueryAsync("commit");
            });
            return;
        }

        int id = _entries.Add();
        _entries[id] = kind == KeyLock ? await HoldKeyAsync(client, id)
            : await client.SqlAsync($"adds entry {id} under {s_locks[kind].Exclusive}", Kind, async sql =>
            {
                await LockAsync(client, sql, kind, s_locks[kind].Exclusive);
                long next = (await sql.NumberAsync("select max(n) from ledger where kind = $1", kind) ?? 0) + 1;
                await sql.QueryAsync("insert into ledger values ($1, $2, $3)", id, kind, next);

                // The commit then spans shards, often also that of the lock.
                if (client.Dice.OneIn(2))
                    await sql.QueryAsync("insert into receipts select $1::int, generate_series(1, 4)", id);
                await CommitSoonAsync(client, next);
                await sql.QueryAsync("commit");
                if (!_acknowledged.TryAdd((kind, next), id))
                    Report.Fail($"The entries {_acknowledged[(kind, next)]} and {id} have missed each other under one lock.");
            });
    }

    private static Task CommitSoonAsync(Client client, long number)
    {
        client.Note($"is about to commit number {number}");
        return client.Dice.OneIn(3) ? client.LingerAsync() : Task.CompletedTask;
    }

    private static Task<Outcome> HoldKeyAsync(Client client, int id) =>
        client.CallAsync($"adds entry {id} under the lock of a key", CallKind.Writes | CallKind.MayConflict, async token =>
        {
            await using ShardForgeTransaction holder =
                await client.Db.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(1) }, token);
            await holder.GetForUpdateAsync("mutex", token);
            int next = await holder.ScanAsync("ledger/", null, token).CountAsync(token) + 1;
            await holder.PutAsync($"ledger/{id}", $"{next}", token);
            await CommitSoonAsync(client, next);
            await holder.CommitAsync(token);
        });

    private async Task LockAsync(Client client, ISqlSession sql, int kind, string statement)
    {
        string patience = client.Dice.OneIn(3)
            ? $"set local {client.Dice.Pick("lock", "statement")}_timeout = {client.Dice.Pick(5, 30, 300)}" : "";
        await sql.QueryAsync($"begin; set local deadlock_timeout = {_deadlockMilliseconds}; {patience}");
        foreach (int earlier in _kinds.Order().Where(each => each != KeyLock && each < kind && client.Dice.OneIn(2)))
            await sql.QueryAsync(client.Dice.Pick(s_locks[earlier].Exclusive, s_locks[earlier].Weaker));
        await sql.QueryAsync(statement);
    }
}
