namespace ShardForge.Common;

/// <summary>The data keys under which a node has files. Immutable.</summary>
/// <param name="Keys">At least one key, oldest first.</param>
/// <param name="AllowsPlain">Whether files from before the first key may be left.</param>
internal sealed record KeyRing(IReadOnlyList<DataKey> Keys, bool AllowsPlain)
{
    /// <summary>The key of new files.</summary>
    public DataKey Newest => Keys[^1];

    /// <summary>Whether a file may be under anything but the newest key.</summary>
    public bool HasOlder => AllowsPlain || Keys.Count > 1;

    public DataKey? Find(ulong id) => Keys.FirstOrDefault(key => key.Id == id);
}
