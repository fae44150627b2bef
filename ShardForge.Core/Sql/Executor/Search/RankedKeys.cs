using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Search;

/// <summary>The best rows of a search whose conditions and order all follow from the entries (late materialization).</summary>
/// <remarks>
/// The shards then read no rows. Each returns the keys of its best rows, with their short tsvectors, and the session's node fetches the
/// best of those. Ties go to the lower key.
/// </remarks>
internal sealed class RankedKeys(TopNStage order, StatementRun run)
{
    private static readonly int[] s_ids = [1, 2];
    private static readonly SqlType[] s_types = [SqlTypes.TsVector, SqlTypes.Bytea];

    private readonly RowSink _best = (order with { Keys = [.. order.Keys, SortKey.OfSlot(SqlTypes.Bytea, 1)] }).Begin(run);

    /// <summary>The shards' program, whose input comes from <see cref="Encode"/>.</summary>
    public PushdownProgram Program { get; } = new(
        new RowDecoder(0, [], [.. s_ids.Select(static (id, slot) => new StoredField(id, s_types[slot], slot, SqlValue.Null))]), [], order,
        new SqlValue[s_ids.Length], run);

    /// <summary>Returns null unless the preview has the first sort key, and any further ones are the primary key's columns.</summary>
    public static RankedKeys? TryCreate(LexemePreview preview, TopNStage wanted, RowDecoder decoder) =>
        preview.Program.Stage is TopNStage order && wanted.Keys.Count - 1 <= decoder.Key.Length && wanted.Keys.Skip(1).Zip(decoder.Key)
            .All(static each => each.First is { IsDescending: false, Value: SlotValue slot } && slot.Slot == each.Second.Slot
                && KeyTypes.HaveSameKeys(slot.Type, each.Second.Column.Type))
            ? new RankedKeys(order, preview.Program.Run) : null;

    public static byte[] Encode(SqlValue vector, ReadOnlySpan<byte> rowKey) =>
        RowEncoding.Encode(transaction: 0, s_ids, s_types, [vector, SqlValue.From(rowKey.ToArray())]);

    public void Add(List<SqlValue[]> rows) => rows.ForEach(_best.Add);

    /// <summary>Fetches the stored rows, in key order.</summary>
    public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> FetchAsync()
    {
        // A batch is small, because the rows may be large.
        foreach (byte[][] keys in _best.Finish().Select(static row => row[1].Bytes).Order(ByteOrder.Instance).Chunk(32))
        {
            byte[]?[] values = await Program.Run.Store
                .GetManyAsync(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), Program.Run.Cancellation)
                    .ConfigureAwait(false);
            for (int i = 0; i < keys.Length; i++)
            {
                if (values[i] is { } value)
                    yield return new(keys[i], value);
            }
        }
    }
}
