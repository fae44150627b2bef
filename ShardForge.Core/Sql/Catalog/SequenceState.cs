using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>Where a sequence stands. If <paramref name="IsCalled"/> is false, <paramref name="Last"/> has not been taken yet.</summary>
internal readonly record struct SequenceState(long Last, bool IsCalled)
{
    /// <summary>The node that has reserved the numbers up to <see cref="Last"/>, or null if all of them count as given out.</summary>
    /// <remarks>Older builds do not read this and drop it when they write the row, which ends the reservation as any write does.</remarks>
    public string? Node { get; init; }

    /// <summary>Tells this reservation from every other one, also from one that ends with the same number.</summary>
    public Guid Reservation { get; init; }

    public static byte[] KeyOf(long id) => SystemTables.SequenceValues.Storage.KeyOf([SqlValue.From(id)]);

    /// <summary>Of a range that has this row alone.</summary>
    public static byte[] PrefixOf(long id) => NamespaceKey.BytesOf(KeyOf(id)).ToArray();

    /// <summary>Decodes the row. A sequence without one stands before <paramref name="start"/>.</summary>
    public static SequenceState Read(long id, long start, byte[]? value)
    {
        if (value is null)
            return new SequenceState(start, IsCalled: false);
        SqlValue[] row = SystemTables.SequenceValues.Storage.Read(KeyOf(id), value);
        SequenceState state = new(row[1].Integer, row[2].Boolean);
        return row[3].IsNull ? state : state with { Node = row[3].Text, Reservation = row[4].Uuid };
    }

    public byte[] Write() => SystemTables.SequenceValues.Storage.ValueOf(
        [
            default, SqlValue.From(Last), SqlValue.From(IsCalled), Node is null ? SqlValue.Null : SqlValue.From(Node),
            Node is null ? SqlValue.Null : SqlValue.From(Reservation),
        ], transaction: 0);
}
