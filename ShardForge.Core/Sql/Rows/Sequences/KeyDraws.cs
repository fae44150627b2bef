using System.Buffers;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>A column that gets the next number of a sequence. No check or lock of the row depends on it, except its own.</summary>
/// <remarks><paramref name="IsLocked"/> says that the column is the whole primary key. Otherwise it is in no unique key.</remarks>
internal sealed record NumberedKey(Table Table, Sequence Sequence, bool IsLocked)
{
    /// <summary>Returns null unless the column is of this kind.</summary>
    public static NumberedKey? Of(Table table, int ordinal, Sequence sequence)
    {
        Column column = table.Columns[ordinal];
        bool isLocked = table.PrimaryKey.DependsOn(column);
        return (!isLocked || (table.PrimaryKey.Columns is [{ IsDescending: false } only] && only.ColumnId == column.Id))
            && table.Columns.All(static each => each.Generated is null) && !table.ForeignKeys.Any(key => key.Columns.Contains(column.Id))
            && !table.Checks.Any(check => ExpressionColumns.Mentions(check.Condition, column.Name))
            && !table.Storage.UniqueIndexes.Any(index => index.DependsOn(column)) ? new(table, sequence, isLocked) : null;
    }
}

/// <summary>The new keys in one home whose numbers a lock request draws on the leader's node (R125).</summary>
/// <remarks><code>
/// request   | home 4 | for each run of rows of one table: the start of its keys, if any | for each run: a request for its numbers |
/// answer    | for each run: its numbers |
/// </code></remarks>
internal sealed class KeyDraws(SlotRange home)
{
    private readonly List<(NumberedKey Key, int Count)> _runs = [];

    public SlotRange Home => home;

    public int Count { get; private set; }

    /// <summary>Draws the numbers and makes their keys. If a sequence fails or runs out, the numbers so far come without keys.</summary>
    public static async ValueTask<DrawnKeys?> ServeAsync(
        SequenceServer server, byte[] request, SlotRange shard, CancellationToken cancellationToken)
    {
        ShardReader reader = new(request);
        (SlotRange home, ReadOnlyMemory<byte>[] heads, ReadOnlyMemory<byte>[] takes) = (reader.Slots(), reader.Keys(), reader.Keys());
        if (shard.Union(home) != shard)
            return null;
        ArrayBufferWriter<byte> answer = new(64), key = new(32);
        List<ReadOnlyMemory<byte>> keys = [];
        foreach ((ReadOnlyMemory<byte> head, ReadOnlyMemory<byte> take) in heads.Zip(takes))
        {
            (SequenceScope scope, SequenceRule rule, long count) = SequenceMessages.ReadTake(take.ToArray());
            NumberRun numbers = default;
            try
            {
                numbers = await server.TakeAsync(rule, scope, count, cancellationToken).ConfigureAwait(false);
            }
            catch (Exception error) when (error is SqlException || SystemTransactions.IsOutage(error))
            {
                // The statement then draws its own number, and gets the error if it persists.
            }

            new ShardWriter(answer).Bytes(SequenceMessages.WriteRun(numbers));
            if (numbers.Count < count)
                return new DrawnKeys(answer.WrittenSpan.ToArray(), []);
            for (; numbers.Count > 0 && !head.IsEmpty; numbers = numbers.Split(1).Left)
            {
                key.ResetWrittenCount();
                key.Write(head.Span);
                KeyEncoding.AppendInteger(key, numbers.First);
                TableKey.AppendSlot(key, home.Place(Slot.OfPartitionKey(key.WrittenSpan[head.Length..])));
                keys.Add(key.WrittenSpan.ToArray());
            }
        }

        return new DrawnKeys(answer.WrittenSpan.ToArray(), [.. keys]);
    }

    public void Add(NumberedKey key)
    {
        Count++;
        if (_runs is [.., var last] && ReferenceEquals(last.Key.Table, key.Table) && last.Key.Sequence.Id == key.Sequence.Id)
            _runs[^1] = (key, last.Count + 1);
        else
            _runs.Add((key, 1));
    }

    public KeyDraw ToRequest()
    {
        ArrayBufferWriter<byte> request = new(128);
        ShardWriter writer = new(request);
        writer.Slots(home);
        writer.Keys([.. _runs.Select(static run =>
            run.Key is { IsLocked: true, Table: var table } ? table.Storage.LayoutOf(table.PrimaryKey).RowHead.ToArray() : [])]);
        writer.Keys([.. _runs.Select(
            static run => SequenceMessages.WriteTake(SequenceRule.Of(run.Key.Sequence), SequenceScope.Committed, run.Count))]);
        return new KeyDraw(request.WrittenSpan.ToArray(), new Slot(home.First), _runs.Exists(static run => run.Key.IsLocked));
    }

    /// <summary>Keeps the numbers of an answer for the session's next calls.</summary>
    public void Deliver(byte[] answer, SessionSequences sequences)
    {
        ShardReader reader = new(answer);
        for (int i = 0; !reader.IsAtEnd; i++)
            sequences.KeepAhead(_runs[i].Key.Sequence, SequenceMessages.ReadRun(reader.Bytes()));
    }
}
