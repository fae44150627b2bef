using Microsoft.Extensions.Configuration;
using NUnit.Framework;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Hosting;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cold;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Encryption;

[Category("Slow")]
public sealed class EncryptionTests
{
    private const int Keys = 1_000;
    private const string Marker = "zqxmarker";

    [NonParallelizable]
    [Test]
    public async Task No_file_temporary_folder_or_cold_object_has_a_key_a_value_or_a_name([Values] bool isEncrypted)
    {
        using TempFolder folder = new(), objects = new(), backups = new();
        string[] earlier = Directory.GetDirectories(Path.GetTempPath());
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(HealthWaits.Mortal with
        {
            Durable = true,
            ShardCount = 1,
            StorageEngine = StoredBytes.Engine,
            ColdStorage = new() { Folder = objects, After = TimeSpan.Zero },
            Encryption = isEncrypted ? TestKey.Options("a") : null,
            Configure = (node, config) => config with
            {
                LogDirectory = Path.Combine(folder, $"log-{node}"),
                ShardDirectories = [Path.Combine(folder, $"disk-{node}")],
                StorageResources = new() { BlockCacheBytes = 0, DirectReads = node == 1 },
            },
        });
        await cluster[0].RunAsync($"create table {Marker}_table (id text primary key, {Marker}_column text)");
        await cluster[0].RunAsync($"create role {Marker}_role");
        await cluster.KillAsync(2);
        await cluster[0].PutAsync($"{Marker}-key", $"{Marker}-value");
        await cluster[0].RunAsync(
            $"insert into {Marker}_table select '{Marker}' || n, repeat('{Marker}', 40) || n from generate_series(1, 4000) n");
        await cluster[0].CoolAsync();
        await cluster[1].CoolAsync();
        await cluster.RestartAsync(2);
        int client = await cluster.AddClientNodeAsync();
        BackupEncryption backupKey = BackupEncryption.FromKeyWrapper(new TestKey("backup"));
        await cluster[0].BackupAsync(new FolderObjectStore(backups), new() { Chain = "all", Encryption = backupKey });

        // The open cursors keep their sorted rows in temporary files.
        string sort = $"set work_mem = '64kB'; begin; declare c cursor for select * from {Marker}_table order by reverse({Marker}_column)";
        await using ShardForge.Sql.ShardForgeConnection first = await cluster[0].OpenAsync($"{sort}; fetch 1 from c"),
            second = await cluster[client].OpenAsync($"{sort}; fetch 1 from c");
        Assert.That(await cluster[1].RunAsync($"select count(distinct {Marker}_column) from {Marker}_table"), Is.EqualTo("4000"));
        string home = Path.GetDirectoryName(cluster[0].Node.Location.Path)!;
        string[] spills = [.. Directory.GetDirectories(Path.GetTempPath(), "shardforge-spill-*").Except(earlier)];
        Assert.That(StoredBytes.ReadAll(spills).Sum(static file => file.Bytes.Length), Is.GreaterThan(1_000_000));
        Assert.That(StoredBytes.Find(Marker, [.. spills, backups]), Is.Empty);

        string[] found = StoredBytes.Find(Marker, home, folder, objects);
        if (isEncrypted)
        {
            Assert.That(found, Is.Empty);
            Assert.That((await cluster[1].Admin.VerifyAsync()).Damage, Is.Empty);
            await cluster[0].Node.Repair.Scrubber.RunPassAsync(bytesPerSecond: null, CancellationToken.None);
            await cluster[0].UntilHealthyAsync();
            return;
        }

        // Without a key, the same search finds the marker in each kind of file.
        foreach (string kind in (string[])[".seg", ".sst", "MANIFEST", ".rows", "cold-cache", objects])
            Assert.That(found, Has.Some.Contain(kind));
    }

    [NonParallelizable]
    [Test]
    public async Task A_trial_restore_writes_no_plain_text()
    {
        using TempFolder backups = new();
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 }))
        {
            await db.PutAsync($"{Marker}-key", $"{Marker}-value");
            await db.BackupAsync(new FolderObjectStore(backups), new() { Chain = "all" });
        }

        string[] earlier = Directory.GetDirectories(Path.GetTempPath());
        List<byte[]> seen = [];
        FlakyStore store = new(new FolderObjectStore(backups))
        {
            Step = _ => seen.AddRange(
                StoredBytes.ReadAll([.. Directory.GetDirectories(Path.GetTempPath(), "shardforge-verify-*").Except(earlier)])
                    .Select(static file => file.Bytes).Where(static bytes => bytes.Length > 0)),
        };
        Assert.That((await Backups.VerifyAsync(store, "all", BackupCheck.Restore)).Problems, Is.Empty);
        Assert.That(seen.Select(static bytes => bytes.AsSpan(1).StartsWith("SFSEAL"u8)), Is.Not.Empty.And.All.True);
    }

    [Test]
    public async Task No_key_and_nonce_repeat_in_a_directory_and_its_copy()
    {
        using TempFolder original = new(), copy = new();
        Dictionary<string, string> pages = [];
        await RunAsync(original, round: 0);
        foreach ((string path, byte[] bytes) in StoredBytes.ReadAll(original))
        {
            string target = Path.Combine(copy, Path.GetRelativePath(original, path));
            Directory.CreateDirectory(Path.GetDirectoryName(target)!);
            await File.WriteAllBytesAsync(target, bytes);
        }

        // Both go on at the same offsets of the same log segment and manifest, and then recycle segments.
        for (int round = 1; round <= 6; round++)
            await RunAsync(round % 2 == 0 ? original : copy, round);
        Assert.That(pages, Has.Count.GreaterThan(1_000));

        async Task RunAsync(string folder, int round)
        {
            await using ShardForgeCluster db = await OpenAsync(Config(folder), Quick with { LogSegmentBytes = 256 * 1024 });
            foreach (int keys in (int[])[1, Keys, Keys])
            {
                await db.PutAsync("round", $"{round}");
                await db.FillAsync(keys);
                await db.CompactAsync();
                Collect(folder);
                await db.Node.Replicas.Single().ReleaseLogAsync(CancellationToken.None);
            }
        }

        // A file's key follows from its header. A page that is seen twice, through a link or in the copy, has the same tag.
        void Collect(string folder)
        {
            foreach ((string path, byte[] bytes) in StoredBytes.ReadAll(folder))
            {
                if (bytes.Length <= SealedLayout.PageBytes || !bytes.AsSpan(1).StartsWith("SFSEAL"u8))
                    continue;
                string key = Convert.ToHexString(bytes, 0, SealedLayout.HeaderUsedBytes);
                foreach ((int number, byte[] page) in bytes.Chunk(SealedLayout.PageBytes).Index().Skip(1))
                {
                    string nonce = Convert.ToHexString(page, 0, SealedLayout.NonceBytes);
                    string start = $"{number} {Convert.ToHexString(page, SealedLayout.NonceBytes, SealedLayout.TagBytes)}";
                    if (nonce.Trim('0').Length > 0 && !pages.TryAdd(key + nonce, start))
                        Assert.That(pages[key + nonce], Is.EqualTo(start), $"page {number} of {path}");
                }
            }
        }
    }

    [Test]
    public async Task A_wrong_or_missing_key_is_named_and_changes_nothing()
    {
        using TempFolder folder = new(), other = new();
        foreach (string directory in (string[])[folder, other])
        {
            await using ShardForgeCluster db = await OpenAsync(Config(directory));
            await db.FillAsync(Keys);
            await db.CompactAsync();
        }

        await RefuseAsync(null, "is encrypted ('a'), and no passphrase or key was given");
        await RefuseAsync(TestKey.Options("b", "c"), "'a' there, 'b' and 'c' here");
        await RefuseAsync(new() { Passphrase = "guess" }, "'a' there, 'passphrase' here");
        Assert.That(() => StoppedNode.Open(folder), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("('a')"));

        string keys = Path.Combine(folder, "keys"), table = Directory.GetFiles(folder, "*.sst", SearchOption.AllDirectories)[0];
        await ReplaceAsync(table, Directory.GetFiles(other, "*.sst", SearchOption.AllDirectories)[0], "'keys' does not have");
        await ReplaceAsync(keys, Path.Combine(other, "keys"), "is encrypted with the data key");
        await ReplaceAsync(keys, Path.Combine(other, "node"), "with its data keys cannot be read");
        await ReplaceAsync(keys, null, "with its data keys is missing");

        // The releases know only the version 1, and its flag for other disks.
        Assert.That(BitConverter.ToInt32(await File.ReadAllBytesAsync(Path.Combine(folder, "node")), 8) & ~(1 << 16), Is.Not.EqualTo(1));
        await using ShardForgeCluster reopened = await OpenAsync(Config(folder));
        await reopened.CheckAsync(Keys);

        async Task ReplaceAsync(string path, string? source, string message)
        {
            byte[] own = await File.ReadAllBytesAsync(path);
            File.Delete(path);
            if (source is not null)
                File.Copy(source, path);
            await RefuseAsync(TestKey.Options("a"), message);
            await File.WriteAllBytesAsync(path, own);
        }

        async Task RefuseAsync(EncryptionOptions? options, string message)
        {
            string[] before = StoredBytes.Describe(folder);
            await Assert.ThatAsync(() => OpenAsync(Config(folder) with { Encryption = options }),
                Throws.InstanceOf<ConfigurationException>().With.Message.Contain(message).And.Property("Setting").EqualTo("Encryption"));
            Assert.That(StoredBytes.Describe(folder), Is.EqualTo(before));
        }
    }

    [Test]
    public async Task The_key_of_the_host_is_rotated_by_one_start_with_both()
    {
        using TempFolder folder = new();
        IConfiguration settings = new ConfigurationBuilder().AddInMemoryCollection(new Dictionary<string, string?>
        {
            ["ShardForge:Encryption:Passphrase"] = "new, with a comma",
            ["ShardForge:Encryption:EarlierPassphrases"] = "old, with a comma",
        }).Build();
        EncryptionOptions old = new() { Passphrase = "old, with a comma" }, both = settings.GetShardForgeConfig().Encryption!;
        Assert.That(new ShardForgeConfig { Durable = false, Encryption = both }.ToString(), Does.Not.Contain("comma"));
        await using (ShardForgeCluster db = await OpenAsync(Config(folder) with { Encryption = old }))
            await db.FillAsync(Keys);
        await (await OpenAsync(Config(folder) with { Encryption = both })).DisposeAsync();
        await Assert.ThatAsync(() => OpenAsync(Config(folder) with { Encryption = old }), Throws.InstanceOf<ConfigurationException>());
        await using ShardForgeCluster last = await OpenAsync(Config(folder) with { Encryption = both with { EarlierPassphrases = [] } });
        await last.CheckAsync(Keys);
    }

    [Test]
    public async Task A_start_waits_for_the_key_service_and_a_running_node_does_not_need_it()
    {
        using TempFolder folder = new();
        await (await OpenAsync(Config(folder))).DisposeAsync();
        TestKey key = new("a") { IsDown = true };
        TestLog log = new();
        Task<ShardForgeCluster> opening = OpenAsync(Config(folder) with { Encryption = new() { KeyWrapper = key }, LoggerFactory = log });
        await TestData.UntilAsync(() => log.Has("waits for the service of the key a: Connection refused"), "the node says why it waits");
        key.IsDown = false;
        await using ShardForgeCluster db = await opening;
        key.IsDown = true;
        await db.FillAsync(Keys);
        await db.CompactAsync();

        // The scrub writes a lost file of keys again.
        File.Delete(Path.Combine(folder, "keys"));
        await db.Node.Repair.Scrubber.RunPassAsync(bytesPerSecond: null, CancellationToken.None);
        await db.DisposeAsync();
        await using ShardForgeCluster reopened = await OpenAsync(Config(folder));
        await reopened.CheckAsync(Keys);
    }

    [Test]
    public async Task An_engine_that_opens_its_own_files_refuses_a_key()
    {
        using TempFolder folder = new();
        await Assert.ThatAsync(() => OpenAsync(Config(folder) with { StorageEngine = StorageEngines.Sqlite() }),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("encrypt the volume"));
        Assert.That(Directory.GetFileSystemEntries(folder), Is.Empty);
    }

    [Test]
    public async Task A_file_of_the_user_with_the_name_keys_is_left_alone()
    {
        using TempFolder folder = new();
        await File.WriteAllTextAsync(Path.Combine(folder, "keys"), "of the application");
        await (await OpenAsync(Config(folder) with { Encryption = null })).DisposeAsync();
        await Assert.ThatAsync(() => OpenAsync(Config(folder)), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("Move"));
        Assert.That(await File.ReadAllTextAsync(Path.Combine(folder, "keys")), Is.EqualTo("of the application"));
    }

    [NonParallelizable]
    [Test]
    public async Task The_tools_read_verify_repair_and_recover_an_encrypted_directory()
    {
        const string Variable = "ShardForge__Encryption__Passphrase";
        using TempFolder folder = new(), objects = new(), work = new();
        EncryptionOptions key = new() { Passphrase = "secret" };
        ShardForgeConfig config = ConfigOf(folder, new FlakyStore(new FolderObjectStore(objects))) with
        {
            Encryption = key,
            LogDirectory = Path.Combine(work, "log"),
            LocalAdministration = true,
        };
        await using (ShardForgeCluster db = await OpenAsync(config))
        {
            await db.FillAsync(Keys);
            await db.CoolAsync();
            await db.PutAsync(Marker, Marker);
            Assert.That(await ToolRun.ReadAsync("get", Marker, "--data", folder), Does.Contain(Marker), "a running node needs no key");
        }

        string recovered = Path.Combine(work, "recovered"), repaired = Path.Combine(work, "repaired");
        Assert.That((await ToolRun.CallAsync("verify", "--data", folder)).Error, Does.Contain(Variable));
        Environment.SetEnvironmentVariable(Variable, "secret");
        try
        {
            await ToolRun.ReadAsync("sql", "select 1", "--data", folder, "--cold-store", objects);
            await ToolRun.ReadAsync("verify", "--data", folder, "--cold-store", objects);
            await ToolRun.ReadAsync("recover", recovered, "--cluster", "shardforge", "--data", folder, "--cold-store", objects);
        }
        finally
        {
            Environment.SetEnvironmentVariable(Variable, null);
        }

        await using (StoppedNode stopped = await StoppedNode.OpenAsync(folder, key))
            Assert.That((await stopped.VerifyAsync()).Damage, Is.Empty, "without the store, the stubs are checked");
        await using (ShardForgeCluster db = await OpenAsync(new() { DataDirectory = recovered, Encryption = key }))
        {
            await db.CheckAsync(Keys);
            await db.CompactAsync();
        }

        string table = new DirectoryInfo(recovered).GetFiles("*.sst", SearchOption.AllDirectories)
            .MaxBy(static file => file.Length)!.FullName;
        using (IFile file = PhysicalFileSystem.Instance.Open(table, FileOpenMode.ReadWrite))
            file.Write("rot"u8, file.Length / 2);
        await using (StoppedNode stopped = await StoppedNode.OpenAsync(recovered, key))
        {
            Assert.That((await stopped.VerifyAsync()).Damage.Select(static damage => damage.Path), Is.Not.Empty.And.All.EqualTo(table));
            Assert.That((await stopped.RepairAsync(repaired)).ReplicasRepaired, Is.EqualTo(1));
        }

        await using (StoppedNode stopped = await StoppedNode.OpenAsync(repaired, key))
            Assert.That(await stopped.GetAsync(KeyOf(0)), Is.EqualTo(ValueOf(0)));
        Assert.That(StoredBytes.Find(Marker, folder, objects, work), Is.Empty);
    }

    private static ShardForgeConfig Config(string folder) =>
        new() { DataDirectory = folder, ShardCount = 1, OperationTimeout = HealthWaits.Patience, Encryption = TestKey.Options("a") };
}
