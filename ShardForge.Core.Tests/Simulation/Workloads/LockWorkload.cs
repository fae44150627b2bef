namespace ShardForge.Tests.Simulation;

/// <summary>Busy sessions take row, table and advisory locks, give some up by savepoints and timeouts, and commit a row.</summary>
/// <remarks>
/// In most runs a session only asks for a lock that comes after all that it holds, so none may be told of a deadlock. In the others it
/// takes them in any order, and every deadlock must be found, or calls would not end.
/// </remarks>
internal sealed class LockWorkload(Dice dice) : Workload
{
    // The modes of each lock.
    private static readonly string[][] s_locks =
    [
        ["select from latches where id = 0 for update", "select from latches where id = 0 for share"],
        ["update latches set n = n + 1 where id = 1", "select from latches where id = 1 for update nowait"],
        ["lock table hall", "lock table hall in share mode", "select from hall"],
        ["lock table yard in exclusive mode", "lock table yard nowait", "insert into yard default values"],
        ["select pg_advisory_xact_lock(2)", "select pg_advisory_xact_lock_shared(2)"],
    ];

    private readonly string[][] _locks = dice.Some(s_locks, dice.Between(3, 4));
    private readonly bool _hasOrder = !dice.OneIn(5);
    private readonly int _deadlockMilliseconds = dice.Pick(1, 1, 10);
    private readonly Outcomes _visits = new("visit");

    public override IEnumerable<Func<Client, Task>> Roles => [VisitAsync, VisitAgainAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync("""
        create table latches (id int primary key, n int); insert into latches values (0, 0), (1, 0);
        create table hall (); create table yard (); create table visits (id int primary key)
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql) =>
        _visits.Check((await sql.QueryAsync("select id from visits")).Select(static row => row[0]));

    private Task VisitAgainAsync(Client client) => VisitAsync(client);

    private async Task VisitAsync(Client client)
    {
        CallKind kind = CallKind.Writes | CallKind.MayTimeOut | (_hasOrder ? CallKind.Reads : CallKind.MayDeadlock);
        for (int left = client.Dice.Between(1, 3); left > 0 && !client.IsStopping; left--)
        {
            int id = _visits.Add();
            _visits[id] = await client.SqlAsync($"makes visit {id}", kind, async sql =>
            {
                await sql.QueryAsync($"begin; set local deadlock_timeout = {_deadlockMilliseconds}; "
                    + $"set local lock_timeout = {client.Dice.Pick(0, 0, 5, 50)}; savepoint unlocked");
                await LockSomeAsync(client, sql);
                if (client.Dice.OneIn(3))
                {
                    await sql.QueryAsync("rollback to unlocked");
                    await LockSomeAsync(client, sql);
                }

                await sql.QueryAsync("insert into visits values ($1)", id);
                await sql.QueryAsync("commit");
            });
        }
    }

    private async Task LockSomeAsync(Client client, ISqlSession sql)
    {
        foreach (string[] modes in (_hasOrder ? _locks : client.Dice.Some(_locks, _locks.Length)).Where(_ => client.Dice.OneIn(2)))
        {
            string statement = client.Dice.OneIn(2) ? modes[0] : client.Dice.Pick(modes);
            client.Note($"runs {statement}");
            await sql.QueryAsync(statement);
        }
    }
}
