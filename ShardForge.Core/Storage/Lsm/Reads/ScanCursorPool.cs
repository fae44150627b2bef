namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// A small pool that reuses the cursors of disposed iterators. Each slot holds one set, and a thread picks its slot by thread number.
/// </summary>
internal sealed class ScanCursorPool
{
    private readonly ScanCursors?[] _unused = new ScanCursors?[8];

    public ScanCursors Rent() => Interlocked.Exchange(ref _unused[Place], null) ?? new ScanCursors();

    /// <summary>Returns a closed set of cursors to the pool.</summary>
    public void Return(ScanCursors cursors) => Volatile.Write(ref _unused[Place], cursors);

    private int Place => ReadEpoch.ThreadNumber % _unused.Length;
}
