using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Backup;

/// <summary>Tests what a folder of backups holds after failures, and which names it accepts.</summary>
public sealed class FolderStoreTests
{
    [Test]
    public async Task Writes_and_deletions_survive_a_power_cut_and_leave_no_temporary_file([Values] bool hasLinks, [Range(0, 2)] int seed)
    {
        FaultyFileSystem files = new()
        {
            BeforeOperation = operation =>
            {
                if (!hasLinks && operation.Kind == FileOperationKind.Link)
                    throw new IOException("This volume has no hard links.");
            },
        };
        FolderObjectStore store = new("/backup", files);
        await PutAsync(store, "a/x/gone", onlyIfAbsent: true);
        await PutAsync(store, "b/x/once", onlyIfAbsent: true);
        await Assert.ThatAsync(() => PutAsync(store, "b/x/once", onlyIfAbsent: true), Throws.TypeOf<IOException>());
        await PutAsync(store, "c/x/plain", onlyIfAbsent: false);
        await store.DeleteAsync("a/x/gone");
        Assert.That(files.ListFiles(Path.GetFullPath("/backup/.incoming")), Is.Empty);
        files.PowerCut(seed);
        Assert.That(await new FolderObjectStore("/backup", files).ListAsync().ToListAsync(),
            Is.EqualTo(new StoredObject[] { new("b/x/once", 3), new("c/x/plain", 3) }));
    }

    [Test]
    public async Task Only_the_folder_of_temporary_files_is_left_out_of_a_listing()
    {
        FolderObjectStore store = new("/backup", new InMemoryFileSystem());
        await PutAsync(store, "a/.incoming/x", onlyIfAbsent: false);
        Assert.That(await store.ListAsync().ToListAsync(), Is.EqualTo(new StoredObject[] { new("a/.incoming/x", 3) }));
    }

    [Test]
    public async Task A_write_removes_only_the_temporary_files_and_claims_that_are_a_day_old()
    {
        using TempFolder folder = new();
        string incoming = Directory.CreateDirectory(Path.Combine(folder, ".incoming")).FullName;
        string[] names = [new('a', 32), "claim-" + new string('b', 32), "notes", new('c', 32)];
        foreach (string name in names)
        {
            string path = Path.Combine(incoming, name);
            await File.WriteAllTextAsync(path, "");
            File.SetLastWriteTimeUtc(path, File.GetLastWriteTimeUtc(path).AddHours(name == names[^1] ? -23 : -25));
        }

        await PutAsync(new FolderObjectStore(folder), "x", onlyIfAbsent: false);
        Assert.That(Directory.GetFiles(incoming).Select(Path.GetFileName), Is.EquivalentTo(names[2..]));
    }

    [Test]
    public async Task Invalid_names_are_refused_and_a_listing_skips_foreign_and_vanished_files()
    {
        FaultyFileSystem files = new();
        FolderObjectStore store = new("/backup", files);
        foreach (string name in new[] { "../x", "a/./x", "a//x", "/x", "a/", "a b", "a\\b", ".incoming/x", new string('a', 513) })
        {
            await Assert.ThatAsync(() => PutAsync(store, name, onlyIfAbsent: false), Throws.ArgumentException, name);
            await Assert.ThatAsync(async () => await store.DeleteAsync(name), Throws.ArgumentException, name);
        }

        foreach (string name in new[] { "a/1", "a/2", "a/3", "a-b", "b" })
            await PutAsync(store, name, onlyIfAbsent: false);
        files.Open(Path.GetFullPath("/backup/a/1 (copy)"), FileOpenMode.CreateNew).Dispose();
        List<string> listed = [];
        await foreach (StoredObject found in store.ListAsync("a"))
        {
            listed.Add(found.Name);
            await store.DeleteAsync("a/2");
        }

        Assert.That(listed, Is.EqualTo(new[] { "a-b", "a/1", "a/3" }));
    }

    private static Task PutAsync(FolderObjectStore store, string name, bool onlyIfAbsent) =>
        store.PutAsync(name, new MemoryStream([1, 2, 3]), onlyIfAbsent);
}
