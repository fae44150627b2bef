namespace ShardForge.Backup.Restore;

/// <summary>Keys of a backup that begin with one prefix are restored with another in its place.</summary>
internal sealed record PrefixMove(byte[] From, byte[] To);

/// <summary>Which keys of a backup a restore writes, and under which keys.</summary>
/// <param name="keys">Of the user's; null: none.</param>
/// <param name="moves">For rows of tables. No prefix is the beginning of another.</param>
internal sealed class RestoreScope(KeyRange? keys, IEnumerable<PrefixMove> moves)
{
    private readonly PrefixMove[] _moves = [.. moves.OrderBy(static move => move.From, ByteOrder.Instance)];

    /// <summary>The ranges of the cluster that are written.</summary>
    public IEnumerable<KeyRange> Targets => _moves.Select(static move => KeyRange.Prefix(move.To)).Concat(keys is { } range ? [range] : []);

    public bool Needs(PlanTable table) =>
        (keys is { } range && table.MayHave(range)) || Array.Exists(_moves, move => table.MayHave(KeyRange.Prefix(move.From)));

    /// <summary>Null: the key is left out.</summary>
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
