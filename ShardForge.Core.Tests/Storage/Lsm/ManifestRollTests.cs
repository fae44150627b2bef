using NUnit.Framework;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Testing;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests the start of a new manifest on a full disk.</summary>
public sealed class ManifestRollTests
{
    [TestCase("MANIFEST-")]
    [TestCase("CURRENT.tmp")]
    public async Task A_roll_that_finds_the_disk_full_leaves_no_file_for_a_rewrite_to_wait_for(string failing)
    {
        FaultyFileSystem files = new();
        string directory = Path.GetFullPath("/engine");
        await using IStorageEngine engine =
            await StorageEngines.Lsm().OpenAsync(new StorageEngineContext { Directory = directory, FileSystem = files });
        await engine.PutAsync("key"u8.ToArray(), "value"u8.ToArray());
        files.FailWhen(operation => operation is { Kind: FileOperationKind.Write, Offset: 0 }
            && Path.GetFileName(operation.Path).StartsWith(failing, StringComparison.Ordinal), FileFault.DiskFull);

        Assert.That(RewriteAsync, Throws.Exception);
        Assert.That(files.ListFiles(directory).Select(Path.GetFileName), Has.One.StartsWith("MANIFEST-"));
        Assert.That(files.FileExists(Path.Combine(directory, "CURRENT.tmp")), Is.False);
        Assert.That(await engine.GetAsync("key"u8.ToArray()), Is.EqualTo("value"u8.ToArray()));

        Task RewriteAsync() =>
            ((LsmEngine)engine).RewriteAsync(1 << 20, static _ => Task.CompletedTask, static _ => { }, CancellationToken.None);
    }
}
