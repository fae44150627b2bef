using Npgsql;
using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow.Changes;

/// <summary>Copies tables from one snapshot in parallel. Each commits by itself, with the position of that snapshot.</summary>
/// <remarks>There is no snapshot for the unlogged tables, which are copied while the source refuses writes.</remarks>
internal sealed class TableCopy(Attempt attempt, FollowOptions options, SlotSnapshot? snapshot, List<FollowedTable> tables)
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

    public async Task RunAsync(CancellationToken cancellationToken)
    {
        HashSet<uint> sharing = await UnvalidatedChecks.ListSharingAsync(attempt.Target);
        foreach (IGrouping<bool, FollowedTable> some in tables.OrderByDescending(static table => table.Source.RowsExpected)
            .GroupBy(table => sharing.Contains(table.Target.Id)))
        {
            await CopyAsync([.. some], isAlone: some.Key, cancellationToken);
        }

        if (snapshot is not null && tables.Find(static table => table.CopiedAt is null) is { } left)
            throw new RestartException($"The source has rewritten {left.Source.Name} before its copy. Taking a newer snapshot.");
    }

    private Task CopyAsync(FollowedTable[] some, bool isAlone, CancellationToken cancellationToken) => Workers.ForEachAsync(some,
        isAlone ? 1 : options.Jobs, token => attempt.OpenReaderAsync(attempt.Source.Endpoint, token), attempt.OpenWriterAsync,
        (table, source, target) => CopyAsync(table, source, target, isAlone), cancellationToken);

    // Only a copy that runs alone may drop the checks that its table shares with others.
    private async Task CopyAsync(FollowedTable table, Link source, Link target, bool isAlone)
    {
        long rows = 0;
        try
        {
            if (snapshot is null)
            {
                await source.ExecuteAsync("begin");
            }
            else if (!await attempt.TryBeginReadingAsync(source, snapshot.Name, table.Source))
            {
                await source.ExecuteAsync("commit");
                return;
            }

            await target.UseSettingsAsync(table.Target.Settings);
            await target.ExecuteAsync(Attempt.Begin);

            // Truncating an empty table pays too: ShardForge then writes its rows once, without staging them.
            await ClearAsync(target, table.Target);
            Stack<string> checks = await UnvalidatedChecks.DropAsync(target, table.Target, includesShared: isAlone);
            string columns = string.Join(", ", table.Source.Carried.Select(static column => column.Sql));
            await target.CopyInAsync(columns.Length == 0 ? table.Target.Sql : $"{table.Target.Sql} ({columns})",
                write => source.CopyOutAsync(Select(table.Source, table.Source.Carried), block =>
                {
                    int count = block.Span.Count((byte)'\n');
                    rows += count;
                    options.Progress?.Report(new CopyProgress(_copied, tables.Count, Interlocked.Add(ref _rows, count), _rowsExpected));
                    return write(block);
                }));
            foreach (string check in checks)
                await target.ExecuteAsync(check);
            await source.ExecuteAsync("commit");
            await attempt.State.CommitCopyAsync(target, table.Source, snapshot?.Position);
        }
        catch (ServerException refusal) when (_copied > 0 && refusal.Endpoint == source.Endpoint
            && refusal.SqlState is PostgresErrorCodes.InvalidParameterValue or PostgresErrorCodes.UndefinedObject)
        {
            throw new RestartException($"The source has ended the snapshot ({refusal.Reason}). Taking a newer one.");
        }
        catch (ServerException refusal) when (!refusal.IsTransient)
        {
            throw new FollowException($"The table {table.Source.Name} cannot be copied. {refusal.Message}", refusal);
        }

        table.CopiedAt = snapshot?.Position;
        options.Log?.Invoke($"Copied {table.Source.Name}: {rows:N0} rows.");
        options.Progress?.Report(
            new CopyProgress(Interlocked.Increment(ref _copied), tables.Count, Interlocked.Read(ref _rows), _rowsExpected));
    }
}
