using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>Transactions that read lists and append to them, in keys or in rows. <see cref="History"/> looks for anomalies.</summary>
internal sealed class ListWorkload(Dice dice) : Workload
{
    private const int Lists = 6;
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock;

    private readonly History _history = new();
    private readonly IsolationLevel _isolation = dice.Pick(IsolationLevel.Snapshot, IsolationLevel.Serializable);
    private readonly bool _usesSql = !dice.OneIn(3);

    public override IEnumerable<Func<Client, Task>> Roles => [AppendAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync(
        $"create table lists (id int primary key, items text); insert into lists select i, '' from generate_series(0, {Lists - 1}) i");

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        HistoryTransaction last = _history.Begin();
        for (int list = 0; list < Lists; list++)
            last.Read($"{list}", Items(_usesSql ? await SelectAsync(sql, list) : await db.GetStringAsync($"list/{list}")));
        last.Committed();
        if (_history.FindViolation(_isolation) is { } violation)
            Report.Fail($"The lists in {(_usesSql ? "rows" : "keys")} violate {_isolation} isolation. {violation}");
    }

    private static string[] Items(string? list) => (list ?? "").Split(' ', StringSplitOptions.RemoveEmptyEntries);

    private static async Task<string?> SelectAsync(ISqlSession sql, int list) =>
        (await sql.QueryAsync("select items from lists where id = $1", list)).Single()[0];

    private async Task AppendAsync(Client client)
    {
        HistoryTransaction recorded = _history.Begin();
        int[] lists = client.Dice.Some(Enumerable.Range(0, Lists), client.Dice.Between(1, 3));
        int appends = client.Dice.Below(3);
        string what = $"reads the lists {string.Join(' ', lists)} as T{recorded.Number}, and appends to the first {appends}";
        Outcome outcome = _usesSql ? await client.SqlAsync(what, Kind, InRowsAsync) : await client.CallAsync(what, Kind, InKeysAsync);
        if (outcome == Outcome.Done)
            recorded.Committed();
        else if (outcome == Outcome.NotDone)
            recorded.Aborted();

        async Task InRowsAsync(ISqlSession sql)
        {
            await sql.QueryAsync($"begin isolation level {(_isolation == IsolationLevel.Snapshot ? "repeatable read" : "serializable")}");
            await WorkAsync(list => SelectAsync(sql, list),
                (list, items) => sql.QueryAsync("update lists set items = $2 where id = $1", list, items));
            await sql.QueryAsync("commit");
        }

        async Task InKeysAsync(CancellationToken token)
        {
            await using ShardForgeTransaction transaction = await client.Db.BeginTransactionAsync(new() { Isolation = _isolation }, token);
            await WorkAsync(list => transaction.GetStringAsync($"list/{list}", token).AsTask(),
                (list, items) => transaction.PutAsync($"list/{list}", items, token).AsTask());
            await transaction.CommitAsync(token);
        }

        async Task WorkAsync(Func<int, Task<string?>> read, Func<int, string, Task> write)
        {
            foreach ((int i, int list) in lists.Index())
            {
                string? items = await read(list);
                recorded.Read($"{list}", Items(items));
                if (i >= appends)
                    continue;
                recorded.Append($"{list}", $"{recorded.Number}");
                await write(list, $"{items} {recorded.Number}");
            }

            if (client.Dice.OneIn(4))
                await client.LingerAsync();
        }
    }
}
