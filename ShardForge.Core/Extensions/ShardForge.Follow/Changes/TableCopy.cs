using Npgsql;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow.Changes;

/// <summary>Copies tables from one snapshot in parallel. Each commits by itself, with the position of that snapshot.</summary>
internal sealed class TableCopy(Attempt attempt, FollowOptions options, SlotSnapshot snapshot, List<FollowedTable> tables)
{
    private readonly long _rowsExpected = tables.Sum(static table => table.Source.RowsExpected);
    private long _rows;
    private int _copied;

    public static string Select(Relation table, IEnumerable<Column> columns) =>
        $"select {string.Join(", ", columns.Select(static column => column.Sql))} from {table.Only}";

    /// <summary>Empties tables in the open transaction. <c>TRUNCATE</c> refuses those that other tables refer to.</summary>
    public static async Task ClearAsync(Link target, params Relation[] tables)
    {
        if (await target.TryAsync(() => target.ExecuteAsync($"truncate {string.Join(", ", tables.Select(static table => table.Only))}"))
            is not { } refusal)
        {
            return;
        }

        foreach (Relation table in refusal.SqlState == PostgresErrorCodes.FeatureNotSupported ? tables : throw refusal)
            await target.ExecuteAsync($"delete from {table.Only}");
    }

    public Task RunAsync(CancellationToken cancellationToken) => Workers.ForEachAsync(
        [.. tables.OrderByDescending(static table => table.Source.RowsExpected)], options.Jobs,
        token => attempt.OpenReaderAsync(attempt.Source.Endpoint, token), attempt.OpenWriterAsync, CopyAsync, cancellationToken);

    private async Task CopyAsync(FollowedTable table, Link source, Link target)
    {
        long rows = 0;
        try
        {
            await source.BeginAtSnapshotAsync(snapshot.Name);
            await target.ExecuteAsync(Attempt.Begin);

            // Truncating an empty table pays too: ShardForge then writes its rows once, without staging them.
            await ClearAsync(target, table.Target);

            // Old rows may violate a check that is NOT VALID, but COPY would enforce it.
            List<string?[]> notValid = await target.QueryAsync($"""
                select conname, pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint') from pg_constraint
                where conrelid = {table.Target.Id} and contype = 'c' and not convalidated and coninhcount = 0
                  and not exists (select from pg_inherits where inhparent = conrelid)
                """);
            foreach (string?[] check in notValid)
                await target.ExecuteAsync($"alter table {table.Target.Sql} drop constraint {Link.Quote(check[0]!)}");
            string columns = string.Join(", ", table.Source.Carried.Select(static column => column.Sql));
            await target.CopyInAsync(columns.Length == 0 ? table.Target.Sql : $"{table.Target.Sql} ({columns})",
                write => source.CopyOutAsync(Select(table.Source, table.Source.Carried), block =>
                {
                    int count = block.Span.Count((byte)'\n');
                    rows += count;
                    options.Progress?.Report(new CopyProgress(_copied, tables.Count, Interlocked.Add(ref _rows, count), _rowsExpected));
                    return write(block);
                }));
            foreach (string?[] check in notValid)
            {
                string name = Link.Quote(check[0]!), comment = check[2] is { } text ? Link.Literal(text) : "null";
                await target.ExecuteAsync($"alter table {table.Target.Sql} add constraint {name} {check[1]}; "
                    + $"comment on constraint {name} on {table.Target.Sql} is {comment}");
            }

            await source.ExecuteAsync("commit");
            await attempt.State.CommitCopyAsync(target, table.Source, snapshot.Position);
        }
        catch (ServerException refusal) when (!refusal.IsTransient)
        {
            throw new FollowException($"The table {table.Source.Name} cannot be copied. {refusal.Message}", refusal);
        }

        table.CopiedAt = snapshot.Position;
        options.Log?.Invoke($"Copied {table.Source.Name}: {rows:N0} rows.");
        options.Progress?.Report(
            new CopyProgress(Interlocked.Increment(ref _copied), tables.Count, Interlocked.Read(ref _rows), _rowsExpected));
    }
}
