using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>
/// The stored position of a sequence. If <paramref name="IsCalled"/> is false, <paramref name="Last"/> is the next value to return.
/// </summary>
/// <remarks><code>
/// state id    -( | slot + 1, or 0 for the catalog's slot: 17 bits | number of a storage: 44 bits | )
/// </code>
/// The id is the address of the row, so a request that names a state can be routed without the catalog.
/// </remarks>
internal readonly record struct SequenceState(long Last, bool IsCalled)
{
    private const int StorageBits = 44;

    /// <summary>The node that has reserved the values up to <see cref="Last"/>, or null if they all count as used.</summary>
    /// <remarks>Older builds ignore this field and drop it when they write the row, which ends the reservation as any write does.</remarks>
    public string? Node { get; init; }

    /// <summary>
    /// A unique id that distinguishes this reservation from every other, even from a reservation that ends at the same value.
    /// </summary>
    public Guid Reservation { get; init; }

    /// <summary>Returns the id of a state in a slot, from a new storage id, which is negative.</summary>
    public static long IdOf(long storage, Slot slot) => slot == SystemTables.Slot ? storage : storage - ((slot.Value + 1L) << StorageBits);

    public static Slot SlotOf(long id) => -id >> StorageBits is > 0 and long above ? new Slot((ushort)(above - 1)) : SystemTables.Slot;

    public static byte[] KeyOf(long id) => NamespaceKey.Create(KeyNamespace.Tables, PrefixOf(id), SlotOf(id));

    /// <summary>Returns a key prefix that matches only this state's row.</summary>
    public static byte[] PrefixOf(long id) =>
        NamespaceKey.BytesOf(SystemTables.SequenceValues.Storage.KeyOf([SqlValue.From(id)])).ToArray();

    /// <summary>Decodes the state row. A sequence without a row returns <paramref name="start"/> next.</summary>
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
