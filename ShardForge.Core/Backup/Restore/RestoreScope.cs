namespace ShardForge.Backup.Restore;

/// <summary>A prefix mapping: keys of the backup that start with one prefix are restored under the other.</summary>
internal sealed record PrefixMove(byte[] From, byte[] To);

/// <summary>Selects the keys of a backup that a restore writes, and maps them to their target keys.</summary>
/// <param name="keys">The range of user keys to restore, or null for none.</param>
/// <param name="moves">The prefix mappings for SQL rows. No prefix is a prefix of another.</param>
internal sealed class RestoreScope(KeyRange? keys, IEnumerable<PrefixMove> moves)
{
    private readonly PrefixMove[] _moves = [.. moves.OrderBy(static move => move.From, ByteOrder.Instance)];

    /// <summary>The ranges of the cluster that are written.</summary>
    public IEnumerable<KeyRange> Targets => _moves.Select(static move => KeyRange.Prefix(move.To)).Concat(keys is { } range ? [range] : []);

    public bool Needs(PlanTable table) =>
        (keys is { } range && table.MayHave(range)) || Array.Exists(_moves, move => table.MayHave(KeyRange.Prefix(move.From)));

    /// <summary>Returns the key under which a backup's key is restored, or null if it is skipped.</summary>
    public byte[]? Place(byte[] key)
    {
        if (!NamespaceKey.IsReserved(key))
            return keys is { } range && range.Contains(key) ? key : null;
        int at = _moves.AsSpan().BinarySearch(new Sought(key));
        return at < 0 ? null : [.. _moves[at].To, .. key.AsSpan(_moves[at].From.Length)];
    }

    private readonly struct Sought(byte[] key) : IComparable<PrefixMove>
    {
        public int CompareTo(PrefixMove? other) => key.AsSpan(0, Math.Min(key.Length, other!.From.Length)).SequenceCompareTo(other.From);
    }
}
