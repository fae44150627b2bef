using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>Where a sequence stands. <paramref name="IsCalled"/>: false: <paramref name="Last"/> has not been taken yet.</summary>
internal readonly record struct SequenceState(long Last, bool IsCalled)
{
    public static byte[] KeyOf(long id) => SystemTables.SequenceValues.Storage.KeyOf([SqlValue.From(id)]);

    /// <summary>Of a range that has this row alone.</summary>
    public static byte[] PrefixOf(long id) => NamespaceKey.BytesOf(KeyOf(id)).ToArray();

    /// <summary><paramref name="value"/>: null: nothing is stored.</summary>
    public static SequenceState Read(Sequence sequence, byte[]? value) =>
        value is not null && SystemTables.SequenceValues.Storage.Read(KeyOf(sequence.StateId), value) is var row
            ? new SequenceState(row[1].Integer, row[2].Boolean) : new SequenceState(sequence.Start, IsCalled: false);

    public byte[] Write() =>
        SystemTables.SequenceValues.Storage.ValueOf([default, SqlValue.From(Last), SqlValue.From(IsCalled)], transaction: 0);
}
