using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Loads by COPY or INSERT, into a table in use and into new ones that then get their indexes. Each is whole or absent.</summary>
internal sealed class LoadWorkload(Dice dice) : Workload
{
    private const int LoadsMax = 24;
    private const string Columns = "(batch int, n int, code int, padding text)";
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict;

    // The codes are in no order, and the other key is ascending.
    private readonly string _key = dice.Pick("batch, n", "code");
    private readonly int _rows = dice.Pick(30, 120, 300), _paddingBytes = dice.Pick(0, 40, 300);
    private readonly Outcomes _loads = new("load");
    private int _count;

    public override IEnumerable<Func<Client, Task>> Roles => [LoadAsync, CountAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync(
        $"create table cargo {Columns}; {string.Join("; ", dice.Some(IndexesOf("cargo"), dice.Below(4)))}");

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string?> stored = [];
        foreach (string?[] table in await sql.QueryAsync("select relname from pg_class where relkind = 'r' and relname like 'cargo%'"))
            stored.AddRange(await CountAsync(sql, table[0]!));
        _loads.Check(stored);
    }

    private string[] IndexesOf(string table) =>
        [$"alter table {table} add primary key ({_key})", $"create index on {table} (n)", $"create unique index on {table} (code desc)"];

    private Task CountAsync(Client client) =>
        client.Dice.OneIn(4) ? client.SqlAsync("counts the cargo", CallKind.Reads, sql => CountAsync(sql, "cargo")) : Task.CompletedTask;

    private async Task<IEnumerable<string?>> CountAsync(ISqlSession sql, string table)
    {
        List<string?[]> batches =
            await sql.QueryAsync($"select batch, count(*), sum(n), (select count(*) from {table}) from {table} group by 1");
        if (batches.Find(row => row[1] != $"{_rows}" || row[2] != $"{_rows * (_rows + 1) / 2}"
            || row[3] != $"{_rows * batches.Count}") is { } wrong)
            Report.Fail($"Of {batches.Count} loads with {_rows} rows in {table}, a query sees {string.Join(' ', wrong)}.");
        return batches.Select(static row => row[0]);
    }

    private async Task LoadAsync(Client client)
    {
        if (_count == LoadsMax || !client.Dice.OneIn(6))
            return;
        (int batch, bool isNew, bool isUndone) = (_loads.Add(), client.Dice.OneIn(2), client.Dice.OneIn(4));
        string table = isNew ? $"cargo{batch}" : "cargo";
        _count++;
        _loads[batch] = await client.SqlAsync($"makes load {batch} into {table}", Kind, async sql =>
        {
            string[] indexes = isNew ? client.Dice.Some(IndexesOf(table), client.Dice.Below(4)) : [];
            int early = client.Dice.Below(indexes.Length + 1);
            await sql.QueryAsync(isNew ? $"begin; create table {table} {Columns}; {string.Join("; ", indexes[..early])}" : "begin");
            if (isUndone)
            {
                await sql.QueryAsync("savepoint empty");
                await FillAsync(sql, table, batch);
                await sql.QueryAsync("rollback to empty");
            }

            await FillAsync(sql, table, batch);
            await (client.Dice.OneIn(3) ? client.LingerAsync() : Task.CompletedTask);
            foreach (string index in indexes[early..])
                await sql.QueryAsync(index);
            await (client.Dice.OneIn(3) ? CountAsync(sql, table) : Task.CompletedTask);
            await sql.QueryAsync("commit");
        });
    }

    private Task FillAsync(ISqlSession sql, string table, int batch)
    {
        string padding = dice.Letters(_paddingBytes);
        return sql is not WireSession wire
            ? sql.QueryAsync($"insert into {table} select {batch}, n, n * 389 % 1009 * 100 + {batch}, '{padding}' " +
                $"from generate_series(1, {_rows}) n")
            : wire.CopyAsync($"copy {table} from stdin", Encoding.UTF8.GetBytes(
                string.Concat(Enumerable.Range(1, _rows).Select(n => $"{batch}\t{n}\t{(n * 389 % 1009 * 100) + batch}\t{padding}\n"))));
    }
}
