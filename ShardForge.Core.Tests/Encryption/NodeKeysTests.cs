using System.Security.Cryptography;
using ShardForge.Admin.Encryption;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;

namespace ShardForge.Tests.Encryption;

/// <summary>The file with a node's data keys, and the host's keys that wrap them (R262).</summary>
public sealed class NodeKeysTests
{
    private const string Home = "/data", KeysPath = "/data/keys";

    private static readonly NodeIdentity s_plain = new() { NodeId = "n", ClusterName = "c", Engine = "lsm", InstanceId = Guid.NewGuid() };

    [Test]
    public async Task R262_A_key_is_used_only_once_it_is_durable_and_dropped_keys_are_gone_from_the_file()
    {
        FaultyFileSystem files = NewFiles();
        s_plain.Write(files, Home);
        NodeKeys keys = await CreateAsync(files);
        Assert.That(NodeIdentity.Read(files, Home)!.IsEncrypted, "older versions refuse the directory");
        ulong first = keys.Files.Keys.Newest.Id;
        files.FailWhen(static operation => operation.Kind == FileOperationKind.Flush);
        await Assert.ThatAsync(() => keys.AddKeyAsync(default), Throws.InstanceOf<IOException>());
        Assert.That(Show(keys), Is.EqualTo($"{first} True"));

        await keys.AddKeyAsync(default);
        ulong second = keys.Files.Keys.Newest.Id;
        await CheckAsync($"{first} {second} True");
        keys.DropOlder();
        await CheckAsync($"{second} False");

        async Task CheckAsync(string expected)
        {
            files.PowerCut(1);
            Assert.That((Show(keys), Show(await UnlockAsync(files, "a"))), Is.EqualTo((expected, expected)));
        }
    }

    [TestCase(null, false)]
    [TestCase("log/notes.txt", false)]
    [TestCase("log/0000000000000001.seg", true)]
    public async Task Plain_files_are_allowed_only_if_a_node_has_used_the_directory(string? file, bool allowsPlain)
    {
        FaultyFileSystem files = NewFiles();
        files.CreateDirectory("/data/log");
        if (file is not null)
            DurableFile.Write(files, Path.Combine(Home, file), [1]);
        await CreateAsync(files);
        Assert.That((await UnlockAsync(files, "a")).Files.Keys.AllowsPlain, Is.EqualTo(allowsPlain));

        // An older version uses the directory, whose identity has not been flagged yet.
        s_plain.Write(files, Home);
        (await UnlockAsync(files, "a")).Store();
        Assert.That((await UnlockAsync(files, "a")).Files.Keys.AllowsPlain);
    }

    [Test]
    public async Task A_new_key_of_the_host_wraps_all_data_keys_and_an_unchanged_one_wraps_none()
    {
        FaultyFileSystem files = NewFiles();
        NodeKeys keys = await CreateAsync(files);
        await keys.AddKeyAsync(default);
        NodeKeys rotated = await UnlockAsync(files, "b", "a");
        await rotated.WrapAgainAsync(default);
        rotated.Store();

        TestKey present = new("b");
        NodeKeys again = (await NodeKeys.UnlockAsync(files, Home, HostOf(present), default))!;
        present.IsDown = true;
        await again.WrapAgainAsync(default);
        Assert.That(Show(again), Is.EqualTo(Show(keys)));
    }

    [Test]
    public async Task A_start_does_not_overwrite_the_keys_that_another_process_has_stored_meanwhile([Values] bool isFirst)
    {
        FaultyFileSystem files = NewFiles();
        NodeKeys late = await NodeKeys.CreateAsync(files, Home, HostOf(new TestKey("a")), default), other = await CreateAsync(files);
        if (!isFirst)
        {
            late = await UnlockAsync(files, "a");
            await other.AddKeyAsync(default);
        }

        Assert.That(late.Store, Throws.InstanceOf<ConfigurationException>().With.Message.Contains("Another process"));
        Assert.That(Show(await UnlockAsync(files, "a")), Is.EqualTo(Show(other)));
    }

    [Test]
    public async Task R262_A_start_makes_the_keys_of_a_killed_process_durable()
    {
        for (int seed = 0; seed < 10; seed++)
        {
            FaultyFileSystem files = NewFiles();
            NodeKeys killed = await CreateAsync(files);
            files.FailWhen(static operation => operation.Kind == FileOperationKind.FlushDirectory);
            await Assert.ThatAsync(() => killed.AddKeyAsync(default), Throws.InstanceOf<IOException>());
            files.EndProcess();
            (await UnlockAsync(files, "a")).Store();
            files.PowerCut(seed);
            Assert.That((await UnlockAsync(files, "a")).Files.Keys.Keys, Has.Count.EqualTo(2), $"seed {seed}");
        }
    }

    [Test]
    public async Task A_scrub_writes_a_lost_file_of_keys_again([Values] bool isDeleted)
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await NodeParts.OpenAsync(files, NodeParts.Config with { Encryption = TestKey.Options("a") });
        await node.Core().Keys!.AddKeyAsync(default);
        if (isDeleted)
            files.Delete(KeysPath);
        else
            files.Flip(KeysPath, -1);
        await Assert.ThatAsync(() => UnlockAsync(files, "a"),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contains(isDeleted ? "is missing" : "cannot be read"));
        await node.ScrubAsync();
        Assert.That(Show(await UnlockAsync(files, "a")), Is.EqualTo(Show(node.Core().Keys!)));
    }

    [Test]
    public async Task A_key_that_does_not_return_what_it_has_wrapped_is_refused([Values("refuses", "short", "other")] string fault)
    {
        OtherKey key = new("a", bytes => fault switch
        {
            "refuses" => throw new CryptographicException(),
            "short" => bytes[1..],
            _ => new byte[bytes.Length],
        });
        await Assert.ThatAsync(() => NodeKeys.CreateAsync(NewFiles(), Home, HostOf(key), default),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contains("cannot wrap a data key and unwrap it again"));
    }

    [Test]
    public async Task A_renamed_key_is_recognised_and_nothing_waits_for_the_service_of_a_key_with_another_name()
    {
        using TestLog log = new();
        DataKey key = DataKey.New();
        KeyFile.Entry entry = await HostOf(new OtherKey("old", static bytes => bytes)).WrapAsync(key, waits: false, default);
        (DataKey found, bool isPresent) = await UnwrapAsync(new OtherKey("new", static bytes => bytes));
        Assert.That((found.Id, isPresent), Is.EqualTo((key.Id, false)));

        TestKey down = new("down") { IsDown = true };
        Assert.That((await UnwrapAsync(down, new OtherKey("new", static bytes => bytes))).Key.Id, Is.EqualTo(key.Id));
        await Assert.ThatAsync(() => UnwrapAsync(down),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contains("Connection refused"));

        int calls = 0;
        await UnwrapAsync(new OtherKey("new", bytes => bytes[calls++..]), new OtherKey("old", static bytes => bytes));
        Assert.That(calls, Is.Zero, "the key with the stored name is asked first");

        Task<(DataKey Key, bool IsPresent)> UnwrapAsync(params IKeyWrapper[] keys) =>
            new HostKeys(new() { KeyWrapper = keys[0], EarlierKeyWrappers = keys[1..] }, log.CreateLogger("keys"))
                .UnwrapAsync(entry, Home, default).WaitAsync(HealthWaits.Patience);
    }

    [Test]
    public async Task A_wait_for_the_key_service_logs_each_reason_once_and_names_the_last_when_it_is_cancelled()
    {
        using TestLog log = new();
        using CancellationTokenSource stop = new();
        int calls = 0;
        OtherKey key = new("a", _ =>
        {
            if (++calls == 4)
                stop.Cancel();
            throw new HttpRequestException(calls < 3 ? "Refused." : "Throttled.");
        });
        await Assert.ThatAsync(
            () => new HostKeys(new() { KeyWrapper = key }, log.CreateLogger("keys")).WrapAsync(DataKey.New(), waits: true, stop.Token),
            Throws.InstanceOf<OperationCanceledException>().With.Message.Contains("Throttled."));
        Assert.That((log.With("Refused.").Count, log.With("Throttled.").Count), Is.EqualTo((1, 1)));
    }

    private static FaultyFileSystem NewFiles()
    {
        FaultyFileSystem files = new();
        DurableDirectory.Create(files, Home);
        return files;
    }

    private static HostKeys HostOf(IKeyWrapper key) => new(new() { KeyWrapper = key }, logger: null);

    private static async Task<NodeKeys> CreateAsync(FaultyFileSystem files)
    {
        NodeKeys keys = await NodeKeys.CreateAsync(files, Home, HostOf(new TestKey("a")), default);
        keys.Store();
        return keys;
    }

    private static async Task<NodeKeys> UnlockAsync(FaultyFileSystem files, string name, params string[] earlier) =>
        (await NodeKeys.UnlockAsync(files, Home, new HostKeys(TestKey.Options(name, earlier), logger: null), default))!;

    private static string Show(NodeKeys keys) =>
        $"{string.Join(' ', keys.Files.Keys.Keys.Select(static key => key.Id))} {keys.Files.Keys.AllowsPlain}";

    private sealed class OtherKey(string name, Func<byte[], byte[]> unwrap) : IKeyWrapper
    {
        public string KeyName => name;

        public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) => new(key.ToArray());

        public ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default) =>
            new(unwrap(wrapped.ToArray()));
    }
}
