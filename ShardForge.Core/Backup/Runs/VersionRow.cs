using ShardForge.Mvcc;

namespace ShardForge.Backup.Runs;

/// <summary>A version of a key in a backup.</summary>
/// <param name="Key">The key as a cluster addresses it, including its namespace.</param>
/// <param name="Version">The commit timestamp, the expiry, and whether the version is a tombstone.</param>
/// <param name="Value">The value, which is empty for a tombstone.</param>
internal readonly record struct VersionRow(byte[] Key, StoredVersion Version, ReadOnlyMemory<byte> Value);
