using ShardForge.Common;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>Moves an engine's SSTables to the object store and back, one at a time. One caller at a time.</summary>
/// <remarks>
/// <code>
/// out    verify the blocks ─► upload ─► download and verify ─► write and fsync the stub ─► rename it over the SSTable
/// back   download and verify ─► write and fsync the SSTable ─► rename it over the stub
/// </code>
/// The rename is the only step that changes the engine, and the files on both sides of it are whole. The new file has a number that the
/// manifest does not know, so the next open deletes it after a crash. An object that no stub names is deleted by the node later.
/// </remarks>
internal sealed class ColdTables(LsmEnvironment environment, LsmContents contents, CompactionScheduler compactions, LsmHealth health)
{
    /// <summary>An upload may take a minute, and a second more for each this many bytes.</summary>
    private const int UploadBytesPerSecondMin = 100_000;

    // SSTables move as they are stored, so an encrypted one stays encrypted.
    private readonly IFileSystem _files = environment.FileSystem.Beneath();

    private ColdObjects Objects => environment.Shared.Cold!.Objects!;

    /// <summary>Finds an SSTable to move out: it was written before a time, and no older SSTable lies below it.</summary>
    public TableFile? FindOld(DateTimeOffset writtenBefore) => health.Failure is not null ? null : Find((version, level, table) =>
    {
        if (table.Stub is not null || table.StaysLocal || table.WrittenAt > writtenBefore || HasOlderBelow(version, level, table))
            return false;
        lock (environment.Gate)
            return !compactions.OverlapsLocked(table);
    });

    public TableFile? FindCold() => health.Failure is not null ? null : Find(static (_, _, table) => table.Stub is not null);

    /// <summary>Starts the compactions that had to wait while the store was down.</summary>
    public void Resume()
    {
        lock (environment.Gate)
            compactions.ScheduleLocked();
    }

    /// <summary>Moves an SSTable to the store. Returns false if it is gone meanwhile, or if its stub would be nearly as large.</summary>
    /// <param name="table">The result of <see cref="FindOld"/>.</param>
    /// <param name="name">The name of the new object.</param>
    /// <param name="movable">The keys whose blocks may leave the local disk.</param>
    /// <param name="cancellationToken">Cancels the move.</param>
    public Task<bool> MoveOutAsync(TableFile table, string name, IReadOnlyList<KeyRange> movable, CancellationToken cancellationToken) =>
        RunAsync(table, stop => MoveOut(table, name, movable, stop), cancellationToken);

    /// <summary>Brings an SSTable back to the local disk. Returns false if it is gone meanwhile.</summary>
    public Task<bool> BringBackAsync(TableFile table, CancellationToken cancellationToken) => RunAsync(table, stop =>
    {
        ColdStub stub = table.Stub!;
        Replace(table, stub: null, target => Download(stub, (bytes, offset) => target.Write(bytes, offset), stop));
        return true;
    }, cancellationToken);

    private static bool HasOlderBelow(LsmVersion version, int level, TableFile table) =>
        (level == 0 && version.Levels[0].SkipWhile(other => other != table).Skip(1)
            .Any(other => other.OverlapsGroups(table.GroupStart, table.GroupEnd)))
        || version.Levels.Skip(level + 1).Any(tables => !TableRange.Overlapping(tables, table.GroupStart, table.GroupEnd).IsEmpty);

    private TableFile? Find(Func<LsmVersion, int, TableFile, bool> matches, bool addsReference = false)
    {
        using ReadState state = contents.AcquireState();
        LsmVersion version = state.Version;
        for (int level = version.Levels.Length - 1; level >= 0; level--)
        {
            if (Array.Find(version.Levels[level], table => matches(version, level, table)) is not { } found)
                continue;
            if (addsReference)
                found.AddReference();
            return found;
        }

        return null;
    }

    // Only the one SSTable is held, since holding a version through an upload would keep all its obsolete files on disk.
    private async Task<bool> RunAsync(TableFile table, Func<CancellationToken, bool> move, CancellationToken cancellationToken)
    {
        bool isMoved = false;
        await environment.Threads.RunAsync($"{environment.Name} cold storage", () =>
        {
            using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(environment.Stop.Token, cancellationToken);
            if (Find((_, _, other) => other == table, addsReference: true) is null)
                return;
            try
            {
                isMoved = move(stop.Token);
            }
            catch (OperationCanceledException) when (environment.Stop.IsCancellationRequested)
            {
                // The engine is closing.
            }
            finally
            {
                table.Release();
            }
        }).ConfigureAwait(false);
        return isMoved;
    }

    private bool MoveOut(TableFile table, string name, IReadOnlyList<KeyRange> movable, CancellationToken stop)
    {
        string path = environment.Files.TablePath(table.Number);
        ColdStub? stub;
        using (IFile source = _files.Open(path, FileOpenMode.Read))
            stub = Describe(table, source, name, movable, stop);
        if (stub is null)
            return false;
        TimeSpan timeout = TimeSpan.FromSeconds(60 + (table.Bytes / UploadBytesPerSecondMin));
        ColdObjects.CallAsync(token => Objects.Store.PutAsync(name, _files.Open(path, FileOpenMode.Read), token), timeout, stop)
            .GetAwaiter().GetResult();
        long? wrongAt = null;
        try
        {
            Download(stub, static (_, _) => { }, stop);
        }
        catch (CorruptionException error)
        {
            // Nothing local is corrupt. Without the deletion, each attempt would leave an object in the store for a day.
            ColdObjects.CallAsync(token => Objects.Store.DeleteAsync(name, token), ColdObjects.Timeout, stop).GetAwaiter().GetResult();
            wrongAt = error.Offset;
        }

        // The CorruptionException is not passed on as the cause, because it would be taken for corruption of the replica.
        if (wrongAt is { } offset)
            throw new IOException($"The store did not return {name} as it was uploaded, at offset {offset:N0}.");

        Replace(table, stub, target =>
        {
            using IFile source = _files.Open(path, FileOpenMode.Read);
            stub.Write(source, target);
        });
        return true;
    }

    /// <summary>Verifies an SSTable and plans its stub. Returns null if the stub would save less than a tenth of the space.</summary>
    private static ColdStub? Describe(TableFile table, IFile source, string name, IReadOnlyList<KeyRange> movable, CancellationToken stop)
    {
        try
        {
            uint[] checksums = new uint[ColdStub.CountChunks(source.Length)];
            ColdStub stub = new(source.Path, name, source.Length, checksums, ColdStub.ChooseParts(table, movable));
            table.StaysLocal = stub.FileBytes >= table.Bytes - (table.Bytes / 10);
            if (table.StaysLocal)
                return null;
            table.Reader.VerifyChecksums(stop);
            byte[] chunk = new byte[ColdStub.ChunkBytes];
            for (int index = 0; index < checksums.Length; index++)
            {
                stop.ThrowIfCancellationRequested();
                checksums[index] = Crc32C.Compute(chunk.AsSpan(0, source.Read(chunk, (long)index * chunk.Length)));
            }

            return stub;
        }
        catch (CorruptionException)
        {
            table.StaysLocal = true;
            throw;
        }
    }

    private void Download(ColdStub stub, Action<byte[], long> write, CancellationToken stop)
    {
        for (int first = 0; first < stub.ChunkCount; first += ColdObjects.ChunksMax)
            write(Objects.FetchAsync(stub, first, ColdObjects.ChunksMax, stop).GetAwaiter().GetResult(), (long)first * ColdStub.ChunkBytes);
    }

    private void Replace(TableFile table, ColdStub? stub, Action<IFile> write)
    {
        // Open the reader first, so that it cannot be opened on the old file after the switch.
        TableReader reader = table.Reader;
        string temporary = environment.Files.TablePath(contents.Versions.NewFileNumber());
        try
        {
            using (IFile target = _files.Open(temporary, FileOpenMode.CreateNew))
            {
                write(target);
                target.Flush();
            }

            Rename(table, stub, temporary);
        }
        catch
        {
            environment.Files.DeleteLater(temporary);
            throw;
        }

        table.Stub = stub;
        try
        {
            reader.ReplaceFile(environment.Files.OpenFile(table));
            _files.FlushDirectory(environment.Files.Directory);
        }
        catch (Exception error) when (error is FlushFailedException || stub is null)
        {
            // The reader or the durable directory may still name the object, which the node would delete in a day.
            health.Fail(error);
            throw;
        }
    }

    // Not every volume on Windows replaces a file that is open, but each renames one. So the reader moves to the new file first.
    private void Rename(TableFile table, ColdStub? stub, string temporary)
    {
        if (OperatingSystem.IsWindows())
            table.Reader.ReplaceFile(ColdFile.Open(environment.FileSystem, temporary, environment.Shared.Cold));
        try
        {
            environment.FileSystem.Rename(temporary, environment.Files.TablePath(table.Number));
        }
        catch when (OperatingSystem.IsWindows())
        {
            ReturnToOldFile(table, stub);
            throw;
        }
    }

    private void ReturnToOldFile(TableFile table, ColdStub? stub)
    {
        try
        {
            table.Reader.ReplaceFile(environment.Files.OpenFile(table));
        }
        catch (Exception error) when (stub is not null)
        {
            // The reader needs an object that no stub names, which the node would delete in a day.
            health.Fail(error);
        }
    }
}
