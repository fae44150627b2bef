namespace ShardForge.Replication.RowLocks;

/// <summary>A short-lived key beside a row that tells waiting statements where the row has gone (R61).</summary>
/// <remarks>Rows are stored under their primary keys, so versions alone cannot tell <c>update t set id = 2 where id = 1</c> from a
/// delete, or a delete and an insert in one transaction from an update. The transaction that does either writes a trace:
/// <code>
/// | table 50 | index 1 | the row's key, with its slot |  ─►  the new key of the row, or nothing if it was deleted
/// | table 50 | index 2 | the row's new key            |  ─►  its key before the transaction
/// </code>
/// The second kind, an origin, is written only by a transaction that stages its writes, and is read only by that transaction.</remarks>
internal static class RowTrace
{
    /// <summary>A trace's time to live. A statement that has run for longer sees a moved row as deleted.</summary>
    public const long LifeMilliseconds = 60 * 60 * 1000;

    private static ReadOnlySpan<byte> Prefix => [0x81, 50, 0x81, 1];

    private static ReadOnlySpan<byte> OriginPrefix => [0x81, 50, 0x81, 2];

    /// <summary>All traces and origins.</summary>
    public static KeyRange All => NamespaceKey.Between(KeyNamespace.Tables, Prefix, [.. OriginPrefix[..^1], (byte)(OriginPrefix[^1] + 1)]);

    /// <summary>Returns the key of the row that a trace or an origin is beside.</summary>
    public static byte[] RowOf(ReadOnlySpan<byte> key) =>
        [.. key[..NamespaceKey.HeadBytes], .. key[(NamespaceKey.HeadBytes + Prefix.Length)..]];

    public static byte[] KeyOf(ReadOnlySpan<byte> rowKey) =>
        [.. rowKey[..NamespaceKey.HeadBytes], .. Prefix, .. rowKey[NamespaceKey.HeadBytes..]];

    public static byte[] OriginKeyOf(ReadOnlySpan<byte> rowKey) =>
        [.. rowKey[..NamespaceKey.HeadBytes], .. OriginPrefix, .. rowKey[NamespaceKey.HeadBytes..]];
}
