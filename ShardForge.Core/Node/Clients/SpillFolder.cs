using System.Security.Cryptography;
using ShardForge.Common;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.PgWire;

namespace ShardForge.Node.Clients;

/// <summary>The private temporary folder in which a client node sorts and joins large results. The first spill creates it.</summary>
/// <remarks>Its files are always encrypted, with a key that stays in memory.</remarks>
internal sealed class SpillFolder : IDisposable
{
    private const long FreeBytesMin = 32 * 1024 * 1024;

    // The name cannot be guessed, so nobody has created the folder beforehand.
    private readonly string _path =
        Path.Combine(Path.GetTempPath(), $"shardforge-spill-{RandomNumberGenerator.GetHexString(20, lowercase: true)}");

    public WorkSpace CreateWorkSpace(long memoryBytesMax)
    {
        PhysicalFileSystem files = new(new FilePermissions(UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute));
        return new(SealedFileSystem.Temporary(files), _path, memoryBytesMax)
        {
            IsInMemory = false,
            HasRoomFor = bytes => bytes + FreeBytesMin <= files.GetFreeBytes(Path.GetDirectoryName(_path)!),
        };
    }

    public void Dispose() => PrivateSocketDirectory.TryDelete(Directory.Exists(_path) ? _path : null, recursive: true);
}
