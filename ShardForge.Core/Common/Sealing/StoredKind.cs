namespace ShardForge.Common;

/// <summary>What the first bytes of a stored file say about its encryption.</summary>
internal enum StoredKind
{
    /// <summary>The file has a valid header.</summary>
    Sealed,

    /// <summary>The file is empty, or its header is torn or corrupt.</summary>
    Unreadable,

    /// <summary>The file begins with the magic number of a format that is not encrypted.</summary>
    Plain,

    /// <summary>The file is either plain and without a magic number, or sealed and has lost its own.</summary>
    Unknown,
}
