using NUnit.Framework;
using ShardForge.Backup;
using ShardForge.Storage;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage;

/// <summary>A process that was killed has left a directory without an fsync. What the next one stores there survives a power cut.</summary>
internal sealed class InterruptedCreationTests
{
    [Test]
    public async Task An_engine_makes_its_directory_durable([Values("Lsm", "InMemory")] string name, [Range(1, 8)] int seed)
    {
        FaultyFileSystem files = new();
        StorageEngineContext context = new() { Directory = Path.GetFullPath("/engines/first"), FileSystem = files };
        files.CreateDirectory(context.Directory);
        await using (IStorageEngine engine = await StorageEngines.Parse(name).OpenAsync(context))
            await engine.PutAsync("key"u8.ToArray(), "value"u8.ToArray());
        files.PowerCut(seed);
        await using IStorageEngine reopened = await StorageEngines.Parse(name).OpenAsync(context);
        Assert.That(await reopened.GetAsync("key"u8.ToArray()), Is.EqualTo("value"u8.ToArray()));
    }

    [Test]
    public async Task An_engine_opens_after_a_kill_in_its_first_open_and_a_power_cut_in_the_second([Values("Lsm", "InMemory")] string name)
    {
        for (int kill = 1; ; kill++)
        {
            for (int cut = 1, seed = 0; ; seed++, cut += seed % 32 == 0 ? 1 : 0)
            {
                FaultyFileSystem files = new();
                StorageEngineContext context = new() { Directory = Path.GetFullPath("/engines/first"), FileSystem = files };
                if (await WriteAsync(context, files, kill))
                    return;
                files.EndProcess();
                bool isAcknowledged = await WriteAsync(context, files, cut);
                files.PowerCut(seed);
                await using IStorageEngine reopened = await StorageEngines.Parse(name).OpenAsync(context);
                if (!isAcknowledged)
                    continue;
                Assert.That(await reopened.GetAsync("key"u8.ToArray()), Is.EqualTo("value"u8.ToArray()), $"kill {kill}, seed {seed}");
                break;
            }
        }

        // Returns false if the process has ended before the given one of its fsyncs.
        async Task<bool> WriteAsync(StorageEngineContext context, FaultyFileSystem files, int fsync)
        {
            files.FailWhen(
                next => next.Kind is FileOperationKind.Flush or FileOperationKind.FlushDirectory && --fsync == 0, FileFault.PowerOff);
            try
            {
                await using IStorageEngine engine = await StorageEngines.Parse(name).OpenAsync(context);
                await engine.PutAsync("key"u8.ToArray(), "value"u8.ToArray());
                return true;
            }
            catch (Exception error) when (error is IOException or ShardForgeException && files.IsPowerOff)
            {
                return false;
            }
            finally
            {
                files.FailNothing();
            }
        }
    }

    [Test]
    public async Task A_store_makes_the_folder_of_an_object_durable([Range(1, 8)] int seed)
    {
        FaultyFileSystem files = new();
        string root = Path.GetFullPath("/backups");
        files.CreateDirectory(Path.Combine(root, "nightly"));
        FolderObjectStore store = new(root, files);
        using MemoryStream content = new([1, 2, 3]);
        await store.PutAsync("nightly/first", content);
        files.PowerCut(seed);
        Assert.That(files.FileExists(Path.Combine(root, "nightly", "first")));
    }
}
