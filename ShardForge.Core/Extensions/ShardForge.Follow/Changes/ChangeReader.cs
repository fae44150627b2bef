using System.Collections.Concurrent;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using Npgsql.Replication.PgOutput.Messages;
using NpgsqlTypes;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow.Changes;

/// <summary>Something that the source has done. Rows have the text of <see cref="Relation.Carried"/>.</summary>
internal abstract record Change
{
    /// <summary>Stands for a large (TOAST) value that an update has kept, which is not sent. Compare it by reference.</summary>
    public static readonly string Unchanged = new('?', 1);

    /// <summary>An estimate of the bytes that the change takes here, and in the target's transaction.</summary>
    public int Weight { get; init; } = 64;
}

/// <summary>An insert has no old row, and a delete no new one. Of an old row only the key is known, unless the table has none.</summary>
internal sealed record RowChange(FollowedTable Table, string?[]? Old, string?[]? New) : Change;

internal sealed record Truncation(FollowedTable[] Tables) : Change;

/// <summary>The end of a transaction, or a position between two transactions that the stream has passed.</summary>
internal sealed record Commit(NpgsqlLogSequenceNumber End, DateTimeOffset Time) : Change;

/// <summary>The stream has rows of a table with other columns than the catalog had.</summary>
internal sealed class MisfitException(Relation table) : FollowException(
    $"The source sends rows of {table.Name} that do not fit its columns or its replica identity.")
{
    public uint Table => table.Id;
}

/// <summary>Turns the messages of <c>pgoutput</c> into changes, without those that the copies of the tables already have.</summary>
internal sealed class ChangeReader(FollowState state, IEnumerable<FollowedTable> tables, ChangeQueue queue, ConcurrentQueue<Mark> marks)
{
    private const int RowWeight = 300, ValueWeight = 24, UnchangedWeight = 16 << 10;

    private static readonly TimeSpan s_poll = TimeSpan.FromMilliseconds(25);

    private readonly Dictionary<uint, FollowedTable> _tables = tables.ToDictionary(static table => table.Source.Id);
    private readonly Dictionary<uint, int[]> _positions = [];
    private NpgsqlLogSequenceNumber _commit, _end = state.Position!.Value;

    /// <summary>Reads all transactions that have committed before <paramref name="end"/>, or for ever.</summary>
    public async Task RunAsync(LogicalReplicationConnection connection, NpgsqlLogSequenceNumber? end, CancellationToken cancellationToken)
    {
        using CancellationTokenSource reading = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        await using IAsyncEnumerator<PgOutputReplicationMessage> messages = connection.StartReplication(new(state.Name),
            new PgOutputReplicationOptions(state.Name, PgOutputProtocolVersion.V1), reading.Token, state.Position)
            .GetAsyncEnumerator(CancellationToken.None);
        for (bool isBetween = true; end is null || _end < end;)
        {
            // A call that completes at once gives a cached task.
            Task<bool> next = messages.MoveNextAsync().AsTask();
            if (isBetween && !next.IsCompleted && !await PassMarksAsync(connection, next, end))
            {
                await reading.CancelAsync();
                await ((Task)next).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                return;
            }

            PgOutputReplicationMessage message =
                await next ? messages.Current : throw new RestartException("The source has ended the stream.");
            isBetween = message is CommitMessage;
            if (message is BeginMessage begin && (_commit = begin.TransactionFinalLsn) >= end)
            {
                // No transaction lies between the last one and the end, so the target is as of that position.
                queue.Add(new Commit(end!.Value, new DateTimeOffset(begin.TransactionCommitTimestamp)));
                return;
            }

            if (message is RelationMessage relation)
                _positions.Remove(relation.RelationId);
            else if (_commit >= state.Position && await ConvertAsync(message) is { } change)
                await queue.AddAsync(change, cancellationToken);
        }
    }

    /// <summary>Until a message arrives between two transactions, turns the marks that keepalives have passed into commits.</summary>
    /// <remarks>
    /// That also moves the slot of an idle database, which would otherwise keep the log of the server's other databases for ever. Npgsql
    /// only notes a keepalive's position, so it is polled. The position can also be that of the Begin that is just arriving, which is
    /// before its own commit and after all earlier ones.
    /// </remarks>
    /// <returns>False if the stream has passed its end.</returns>
    private async Task<bool> PassMarksAsync(LogicalReplicationConnection connection, Task next, NpgsqlLogSequenceNumber? end)
    {
        while (await Task.WhenAny(next, Task.Delay(s_poll, CancellationToken.None)) != next)
        {
            NpgsqlLogSequenceNumber passed = connection.LastReceivedLsn;
            if (TakeMarks(passed) is { } mark)
                queue.Add(new Commit(_end = passed > _end ? passed : _end, mark.Time));
            if (_end >= end)
                return false;
        }

        return true;
    }

    private Mark? TakeMarks(NpgsqlLogSequenceNumber passed)
    {
        Mark? last = null;
        while (marks.TryPeek(out Mark mark) && mark.Position <= passed && marks.TryDequeue(out _))
            last = mark;
        return last;
    }

    private static RowChange Weigh(FollowedTable table, string?[]? old, string?[]? row)
    {
        long weight = RowWeight;
        foreach (string? value in row ?? [])
            weight += ReferenceEquals(value, Change.Unchanged) ? UnchangedWeight : ValueWeight + (2L * value?.Length ?? 0);
        foreach (string? value in ReferenceEquals(old, row) ? [] : old ?? [])
            weight += ValueWeight + (2L * value?.Length ?? 0);
        return new RowChange(table, old, row) { Weight = (int)Math.Min(weight, int.MaxValue) };
    }

    private async ValueTask<Change?> ConvertAsync(PgOutputReplicationMessage message)
    {
        (RelationMessage? relation, ReplicationTuple? before, ReplicationTuple? after) = message switch
        {
            InsertMessage insert => (insert.Relation, null, insert.NewRow),
            FullUpdateMessage update => (update.Relation, update.OldRow, update.NewRow),
            IndexUpdateMessage update => (update.Relation, update.Key, update.NewRow),
            UpdateMessage update => (update.Relation, null, update.NewRow),
            FullDeleteMessage delete => (delete.Relation, delete.OldRow, null),
            KeyDeleteMessage delete => (delete.Relation, delete.Key, null),
            _ => default((RelationMessage?, ReplicationTuple?, ReplicationTuple?)),
        };
        if (message is CommitMessage commit)
        {
            TakeMarks(_end = commit.TransactionEndLsn);
            return new Commit(_end, new DateTimeOffset(commit.TransactionCommitTimestamp));
        }

        if (message is TruncateMessage truncate)
            return new Truncation([.. truncate.Relations.Select(Find).OfType<FollowedTable>()]);
        if (relation is null || Find(relation) is not { } table)
            return null;
        if (!_positions.TryGetValue(relation.RelationId, out int[]? positions))
            _positions[relation.RelationId] = positions = Match(relation, table.Source);
        int width = table.Source.Carried.Length;
        string?[]? old = before is null ? null : await ReadAsync(before, positions, width);
        string?[]? row = after is null ? null : await ReadAsync(after, positions, width);
        if (old is not null && row is not null)
        {
            foreach (int at in table.Source.Key.Length > 0 ? table.Source.Key : Enumerable.Range(0, width))
                row[at] = ReferenceEquals(row[at], Change.Unchanged) ? old[at] : row[at];
        }

        return Weigh(table, message is DefaultUpdateMessage ? row : old, row);
    }

    // A table that is not known was dropped since, or will get a copy that has this change.
    private FollowedTable? Find(RelationMessage relation) =>
        _tables.TryGetValue(relation.RelationId, out FollowedTable? table) && _commit >= table.CopiedAt ? table : null;

    /// <summary>Returns the position in the carried row of each column in the stream, or -1 for a generated one.</summary>
    private static int[] Match(RelationMessage relation, Relation table)
    {
        bool isFull = relation.ReplicaIdentity == RelationMessage.ReplicaIdentitySetting.AllColumns;
        int[] positions = new int[relation.Columns.Count];
        int next = 0;
        for (int at = 0; at < positions.Length; at++)
        {
            RelationMessage.Column sent = relation.Columns[at];
            positions[at] = table.Find(sent.ColumnName) is { Generated: not null } ? -1 : next++;
            if (positions[at] < 0)
                continue;
            Column? column = table.Carried.ElementAtOrDefault(positions[at]);
            bool isNeeded = table.Key.Length == 0 || table.Key.Contains(positions[at]);
            if ((column?.Name, column?.TypeId, column?.TypeModifier) != (sent.ColumnName, sent.DataTypeId, sent.TypeModifier)
                || (isNeeded && !isFull && sent.Flags != RelationMessage.Column.ColumnFlags.PartOfKey))
            {
                throw new MisfitException(table);
            }
        }

        // A row from before new columns were added is null in them.
        return table.Carried.Skip(next).Any(static column => column.IsNotNull) ? throw new MisfitException(table) : positions;
    }

    private static async ValueTask<string?[]> ReadAsync(ReplicationTuple tuple, int[] positions, int width)
    {
        string?[] row = new string?[width];
        int at = 0;
        await foreach (ReplicationValue value in tuple)
        {
            if (positions[at++] is >= 0 and int position && !value.IsDBNull)
                row[position] = value.IsUnchangedToastedValue ? Change.Unchanged : await value.Get<string>();
        }

        return row;
    }
}
