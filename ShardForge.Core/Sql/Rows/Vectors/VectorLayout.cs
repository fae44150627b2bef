using System.Buffers;
using System.Buffers.Binary;
using System.Numerics.Tensors;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>The storage layout of a vector index, which is the same for <c>hnsw</c> and <c>ivfflat</c>.</summary>
/// <remarks><code>
/// note     table | index | 1 | stamp 16 | primary key | slot of the row      empty: the row has changed
/// list     table | index | 2 | id | 0 or 1 | slot                            the body or the tail of a VectorList
/// place    table | index | 3 | member | slot                                 the id of the member's list, or minus that of its twins
/// twin     table | index | 4 | id of the twins | member | slot               empty
/// totals   table | index | 5 | slot                                          VectorTotals
/// </code>
/// A writer only adds a note, under a key that no other transaction writes. <see cref="VectorUpkeep"/> deletes the committed notes and
/// writes all other keys. So neither ever conflicts with the other. In every snapshot, a row that has a vector has a note or is in a list
/// with that vector. Safe for concurrent use.
/// </remarks>
internal sealed class VectorLayout
{
    private const byte Note = 1, List = 2, Place = 3, Twin = 4, Totals = 5;
    private const int StampBytes = 16;

    // The squares of longer vectors would overflow.
    private const double NormMax = 1e15;

    private readonly IndexLayout _layout, _primary;
    private readonly byte[] _head;
    private readonly int _dimensions;

    private VectorLayout(Table table, IndexLayout layout, IndexLayout primary, int dimensions)
    {
        (Table, _layout, _primary, _dimensions) = (table, layout, primary, dimensions);
        (_head, Metric) = (layout.RangeOf([]).Start.ToArray(), layout.Classes[0].Metric);
        (Notes, TotalsKey) = (new PlacedRange(layout.RangeOf([Note]), table.Home), KeyOf([Totals]));
    }

    public Table Table { get; }

    public VectorMetric Metric { get; }

    public PlacedRange Notes { get; }

    public byte[] TotalsKey { get; }

    /// <summary>Returns null for any other index, and for one that serves no distance, which has no keys.</summary>
    public static VectorLayout? TryCreate(Table table, IndexLayout layout, IndexLayout primary) =>
        layout.Classes is [{ Metric: not VectorMetric.None }] ? new(table, layout, primary, DimensionsOf(table, layout)) : null;

    /// <summary>Returns the declared dimensions of an index's column, or a negative number if it has none.</summary>
    public static int DimensionsOf(Table table, IndexLayout layout) =>
        layout.Expressions[0]?.Modifier ?? table.Columns[layout.Ordinals[0]].Modifier;

    /// <summary>Returns a row's vector, or NULL if the index excludes the row.</summary>
    public SqlValue VectorOf(SqlValue[] row) => _layout.Includes(row) ? _layout.ValueOf(0, row) : SqlValue.Null;

    /// <summary>Whether an update has assigned the vector that the row had, as libraries do that always write whole records.</summary>
    public bool HaveSameVector(SqlValue[] old, SqlValue[] row) =>
        VectorOf(old) is { IsNull: false } before && VectorOf(row) is { IsNull: false } after
        && before.Bytes.AsSpan().SequenceEqual(after.Bytes);

    public bool DependsOn(int ordinal) => _layout.DependsOn(ordinal);

    /// <summary>Returns a vector as the lists have it: rotated, and for the cosine of length 1. Null if it has no distances.</summary>
    public float[]? PointOf(SqlValue vector)
    {
        if (vector.IsNull || EmbeddingFormat.NumbersOf(vector).Length != _dimensions)
            return null;
        ReadOnlySpan<float> numbers = EmbeddingFormat.NumbersOf(vector);
        double norm = Math.Sqrt(VectorMath.Dot(numbers, numbers));
        if (Metric == VectorMetric.Cosine ? norm > 0 : norm > NormMax)
        {
            float[] scaled = new float[numbers.Length];
            double length = Metric == VectorMetric.Cosine ? 1 : NormMax;
            TensorPrimitives.Multiply(numbers, (float)(length / (double.IsFinite(norm) ? norm : VectorMath.Norm(numbers))), scaled);
            return RandomRotation.For(_dimensions).Apply(scaled);
        }

        return Metric == VectorMetric.Cosine ? null : RandomRotation.For(_dimensions).Apply(numbers);
    }

    /// <summary>Converts the value of the distance operator to the scale of the points' scores.</summary>
    public double ScoreOf(double distance) =>
        Metric switch { VectorMetric.Euclidean => distance * distance, VectorMetric.Cosine => 2 * distance, _ => distance };

    /// <summary>Returns the key of a note. Stamps rise with time, so that deleted notes form runs which scans skip.</summary>
    public byte[] NoteKeyOf(ReadOnlySpan<byte> rowKey, Guid stamp) =>
        [.. _head, Note, .. stamp.ToByteArray(bigEndian: true), .. rowKey[_primary.HeadBytes..]];

    /// <summary>Adds the note of a row of an index that is being built. It has no stamp, so each catch-up writes the same key.</summary>
    public void AddFirstNote(SqlValue[] row, ReadOnlySpan<byte> rowKey, EntrySink sink)
    {
        if (!VectorOf(row).IsNull)
            sink(NoteKeyOf(rowKey, Guid.Empty), []);
    }

    public byte[] MemberOfNote(ReadOnlySpan<byte> key) => ListMember.OfRow(key[(_head.Length + 1 + StampBytes)..^NamespaceKey.SlotBytes]);

    public byte[] MemberOfRow(ReadOnlySpan<byte> rowKey) => ListMember.OfRow(rowKey[_primary.HeadBytes..^NamespaceKey.SlotBytes]);

    public byte[] RowKeyOf(ReadOnlySpan<byte> member) => _primary.KeyOf(ListMember.PrimaryKeyOf(member));

    public byte[] ListKeyOf(long id, bool isTail) => KeyOf([List, .. Encode(id), isTail ? (byte)1 : (byte)0]);

    public byte[] PlaceKeyOf(ReadOnlySpan<byte> member) => KeyOf([Place, .. member]);

    public byte[] TwinKeyOf(long id, ReadOnlySpan<byte> member) => KeyOf([Twin, .. Encode(id), .. member]);

    public PlacedRange TwinsOf(long id) => new(_layout.RangeOf([Twin, .. Encode(id)]), Table.Home);

    public byte[] MemberOfTwin(long id, byte[] key) => key[(_head.Length + 1 + Encode(id).Length)..^NamespaceKey.SlotBytes];

    /// <summary>Computes the slot of any key of the index, whichever slot that ends with.</summary>
    public Slot SlotOfEntry(ReadOnlySpan<byte> key) => key[_head.Length] == Note ? NamespaceKey.SlotOf(RowKeyOf(MemberOfNote(key)))
        : Table.Home.Place(Slot.OfPartitionKey(key[_head.Length..^NamespaceKey.SlotBytes]));

    private byte[] KeyOf(ReadOnlySpan<byte> rest)
    {
        byte[] key = [.. _head, .. rest, 0, 0];
        BinaryPrimitives.WriteUInt16BigEndian(key.AsSpan(^NamespaceKey.SlotBytes), SlotOfEntry(key).Value);
        return key;
    }

    private static ReadOnlySpan<byte> Encode(long id)
    {
        ArrayBufferWriter<byte> bytes = new(9);
        KeyEncoding.AppendInteger(bytes, id);
        return bytes.WrittenSpan;
    }
}
