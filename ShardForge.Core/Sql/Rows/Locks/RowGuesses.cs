using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Guesses the newest version of a row without a request, for an autocommit statement whose commit checks it (R93).</summary>
/// <remarks>
/// A follower learns of a commit some milliseconds late, so the rows that such statements have just written are remembered here. A wrong
/// guess costs a second attempt, so the next statements on that table ask the leader. Thread-safe: a race only changes a guess.
/// </remarks>
internal sealed class RowGuesses
{
    private const int RowsMax = 256, RowBytesMax = 4_096, TablesMax = 64, StatementsAfterMiss = 64;

    private readonly Written?[] _written = new Written?[RowsMax];
    private readonly int[] _pauses = new int[TablesMax];

    private sealed record Written(byte[] Key, byte[]? Value, Timestamp At);

    /// <returns>The value, or null if the row seems absent, and a timestamp that any later version is above. Null is no guess.</returns>
    public (byte[]? Value, Timestamp Since)? Guess(Table table, byte[] key, LocalReads local)
    {
        ref int pause = ref _pauses[(ulong)table.Id % TablesMax];
        if (pause > 0)
        {
            pause--;
            return null;
        }

        if (!local.TryPeekAtFollower(key, out VersionRead version, out Timestamp since))
            return null;
        return _written[KeyComparer.Hash(key) % RowsMax] is { } own && own.At > since && own.Key.AsSpan().SequenceEqual(key)
            ? (own.Value, own.At) : (version.Value, since);
    }

    public void NoteCommitted(byte[] key, byte[]? value, Timestamp at)
    {
        if (key.Length + (value?.Length ?? 0) <= RowBytesMax)
            _written[KeyComparer.Hash(key) % RowsMax] = new Written(key, value, at);
    }

    public void NoteMiss(Table table) => _pauses[(ulong)table.Id % TablesMax] = StatementsAfterMiss;
}
