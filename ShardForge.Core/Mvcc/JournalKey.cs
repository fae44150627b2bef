namespace ShardForge.Mvcc;

/// <summary>Recognises the keys of transactions' journals (R175). Each is written once, as a tombstone.</summary>
/// <remarks>Only slots read them, and no backup has slots. So a hold on tombstones does not keep them (R55).</remarks>
internal static class JournalKey
{
    private static readonly byte[] s_userPrefix = NamespaceKey.Prefix(KeyNamespace.Tables, Prefix).Start.ToArray();
    private static readonly byte[] s_enginePrefix = MvccKey.PrefixRange(KeySpace.Version, s_userPrefix).Start.ToArray();

    /// <summary>The first bytes of every journal's keys, within the namespace of tables.</summary>
    public static ReadOnlySpan<byte> Prefix => [0x81, 50, 0x81, 3];

    public static bool IsUserKey(ReadOnlySpan<byte> key) => key.StartsWith(s_userPrefix);

    /// <summary>Whether an engine key is a version of a journal's key.</summary>
    public static bool IsVersion(ReadOnlySpan<byte> engineKey) => engineKey.StartsWith(s_enginePrefix);
}
