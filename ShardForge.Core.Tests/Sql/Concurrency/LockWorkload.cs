using System.Collections.Concurrent;
using System.Data.Common;
using System.Diagnostics;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Runs, on every node and for every kind of lock, transactions whose invariant rests on that lock alone.</summary>
/// <remarks>
/// Each holder inserts a row of its own, so no two of them ever write the same key. The row says how many exclusive and shared holders it
/// has seen before it. The exclusive holders must have seen each other in one order, and each of them every earlier shared holder.
/// </remarks>
/// <param name="nodes">The number of nodes.</param>
/// <param name="open">Opens a session on a node, or throws if the node is down.</param>
/// <param name="seed">The seed of the clients' choices.</param>
internal sealed class LockWorkload(int nodes, Func<int, Task<DbConnection>> open, int seed) : IAsyncDisposable
{
    private static readonly (string Exclusive, string Shared, string After)[] s_kinds =
    [
        ("select from mutex where id = 0 for update", "select from mutex where id = 0 for key share", ""),
        ("select from mutex where id = 1 for no key update", "select from mutex where id = 1 for share", ""),
        ("lock table gate in exclusive mode", "lock table gate in row share mode", ""),
        ("select pg_advisory_xact_lock(1)", "select pg_advisory_xact_lock_shared(1)", ""),
        ("select pg_advisory_lock(2)", "select pg_advisory_lock_shared(2)", "select pg_advisory_unlock_all()"),
    ];

    // Pairs of these conflict only through the locks on objects and names.
    private static readonly string[] s_schemaChanges =
    [
        "create sequence numbers", "drop sequence numbers", "create table tickets (id int default nextval('numbers'))",
        "drop table tickets", "create function answer() returns int return 1", "drop function answer()",
    ];

    private readonly CancellationTokenSource _stop = new();
    private readonly ConcurrentQueue<string> _faults = [];
    private readonly List<Task> _clients = [];
    private readonly int[] _commits = new int[s_kinds.Length + 1];
    private readonly ConcurrentDictionary<(int Kind, int Node), string> _lastErrors = [];

    public async Task StartAsync()
    {
        await using DbConnection session = await open(0);
        await RunAsync(session, """
            create table mutex (id int primary key); insert into mutex values (0), (1); create table gate ();
            create table holders (kind int, id uuid default gen_random_uuid(), is_exclusive bool, exclusives int, shares int,
                primary key (kind, id))
            """);
        for (int client = 0; client < nodes * _commits.Length; client++)
            _clients.Add(RunClientAsync(client % nodes, client / nodes, new Random(seed + client)));
    }

    /// <summary>Waits until every kind of lock has had a further commit.</summary>
    public async Task GoOnAsync()
    {
        int[] before = [.. _commits];
        _lastErrors.Clear();
        for (Stopwatch waited = Stopwatch.StartNew(); _faults.IsEmpty && Stalled() is [_, ..] stalled; await Task.Delay(50))
        {
            if (waited.Elapsed > SqlCalls.Limit)
                Assert.Fail($"No commit of the kinds {string.Join(", ", stalled)}.\n{string.Join('\n', _lastErrors)}");
        }

        int[] Stalled() => [.. Enumerable.Range(0, before.Length).Where(kind => _commits[kind] == before[kind])];
    }

    public async Task CheckAsync()
    {
        await DisposeAsync();
        await using DbConnection session = await open(0);
        object? wrong = await RunAsync(session, """
            with numbered as (
                select *, count(*) filter (where is_exclusive) over earlier as exclusives_before,
                    count(*) filter (where not is_exclusive) over earlier as shares_before
                from holders
                window earlier as (partition by kind order by exclusives, is_exclusive rows between unbounded preceding and 1 preceding))
            select coalesce(string_agg(distinct kind::text, ', '), '') from numbered
            where exclusives <> exclusives_before or (is_exclusive and shares <> shares_before)
            """);
        TestContext.Out.WriteLine($"commits of each kind of lock, and of DDL: {string.Join(", ", _commits)}");
        Assert.That(_faults.Distinct().Append($"kinds whose holders have missed each other: {wrong}"),
            Is.EqualTo(["kinds whose holders have missed each other: "]));
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_clients).WaitAsync(SqlCalls.Limit);
    }

    private static async Task<object?> RunAsync(DbConnection session, string text)
    {
        await using DbCommand command = session.CreateCommand();
        (command.CommandText, command.CommandTimeout) = (text, 60);
        return await command.ExecuteScalarAsync();
    }

    private async Task RunClientAsync(int node, int kind, Random random)
    {
        while (!_stop.IsCancellationRequested)
        {
            try
            {
                await using DbConnection session = await open(node);
                while (!_stop.IsCancellationRequested)
                {
                    await (kind < s_kinds.Length ? HoldAsync(session, kind, random) : ChangeSchemaAsync(session, random));
                    Interlocked.Increment(ref _commits[kind]);
                }
            }
            catch (Exception error) when (error is DbException or ShardForgeException or InvalidOperationException or IOException)
            {
                if (error is DbException { SqlState: ['X', 'X', ..] })
                    _faults.Enqueue(error.Message);
                _lastErrors[(kind, node)] = error.Message;
                await Task.Delay(50);
            }
        }
    }

    private static async Task HoldAsync(DbConnection session, int kind, Random random)
    {
        bool isExclusive = random.Next(3) > 0;
        await RunAsync(session, $"begin; {(isExclusive ? s_kinds[kind].Exclusive : s_kinds[kind].Shared)}");
        await RunAsync(session, $"""
            insert into holders (kind, is_exclusive, exclusives, shares)
            select {kind}, {isExclusive}, count(*) filter (where is_exclusive), count(*) filter (where not is_exclusive)
            from holders where kind = {kind}
            """);
        await Task.Delay(random.Next(50, 250));
        await RunAsync(session, "commit");
        if (s_kinds[kind].After.Length > 0)
            await RunAsync(session, s_kinds[kind].After);
    }

    private async Task ChangeSchemaAsync(DbConnection session, Random random)
    {
        if (await RunAsync(session, """
            select (select count(*) from pg_proc where proname = 'answer') > 1
                or (select array_agg(relname::text) from pg_class where relname in ('tickets', 'numbers')) = '{tickets}'
            """) is true)
        {
            _faults.Enqueue("the catalog has a function twice, or a default without its sequence");
        }

        await RunAsync(session, $"begin; {s_schemaChanges[random.Next(s_schemaChanges.Length)]}");
        await Task.Delay(random.Next(100, 500));
        await RunAsync(session, "commit");
    }
}
