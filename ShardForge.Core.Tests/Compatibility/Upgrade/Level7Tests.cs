namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>What 0.6.0 added to the stored data opens whole in today's build.</summary>
[Category("Upgrade")]
public sealed class Level7Tests
{
    private const string Passphrase = "correct-horse-battery-staple", Rows = "select count(*), sum(amount) from payment";

    private const string Payments = """
        create table payment (id int primary key, amount int); insert into payment select i, i from generate_series(1, 5000) i
        """;

    private static readonly Build s_release = new("0.6.0");
    private static readonly string[] s_nodes = ["n1", "n2", "n3"];

    /// <summary>The node called "disks" also has cold objects. Its compaction writes SSTables with the bounds of their timestamps.</summary>
    [TestCase("n1")]
    [TestCase("disks", Category = "Compatibility")]
    public async Task An_encrypted_directory_opens_whole_and_can_go_back(string node)
    {
        (MixedCluster stored, string position) = await StoredCluster.OpenAsync($"encrypted.{node}", s_release, [node], async old =>
        {
            await EncryptAsync(old, node);
            await old[node].RunAsync(Payments);
            await old[node].AskAsync<bool>("compact");
            string before = await old[node].AskAsync<string>("position");
            await old[node].RunAsync("update payment set amount = 0 where id = 7");
            await old[node].AskAsync<bool>("compact");
            return before;
        });
        await using MixedCluster cluster = stored;
        foreach (Build build in (Build[])[Build.Present, Build.Rollback, Build.Present])
        {
            await cluster.RestartAsync(node, build);
            Assert.That(await cluster[node].RunAsync(Rows), Is.EqualTo("5000|12502493"));
            Assert.That(await cluster[node].AskAsync<string[]>($"changes {position} 1"), Is.EqualTo((string[])["Update 7: 7>0"]));
            await cluster[node].RunAsync("update payment set amount = 1 where id = 1");
            await cluster[node].AskAsync<bool>("compact");
            await cluster.StopAsync(node, isKilled: true);
        }
    }

    [Test]
    [Category("Compatibility")]
    public async Task An_encrypted_chain_is_continued_and_restored()
    {
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("encrypted.backup", s_release, ["old"], static async old =>
        {
            await EncryptAsync(old, "old");
            await old["old"].RunAsync(Payments);
            await old["old"].AskAsync<long>($"backup {old.DirectoryOf("store")} {Passphrase}");
            await old["old"].AskAsync<bool>($"archive {old.DirectoryOf("store")} {Passphrase}");
            await old["old"].RunAsync("delete from payment where id > 10");
            await old.StopAsync("old");
            return "";
        });
        await using MixedCluster source = stored;
        string store = $"{source.DirectoryOf("store")} {Passphrase}";
        Assert.That(await RestoreAsync(), Is.EqualTo("10|55"));

        await source.RestartAsync("old", Build.Present);
        await source["old"].RunAsync("delete from payment where id = 10");
        await source["old"].AskAsync<long>($"backup {store}");
        Assert.That(await RestoreAsync(), Is.EqualTo("9|45"));

        async Task<string> RestoreAsync()
        {
            await using MixedCluster target = await MixedCluster.StartAsync(("new", Build.Present));
            await target["new"].AskAsync<long>($"restore {store}");
            return await target["new"].RunAsync(Rows);
        }
    }

    [Test]
    [Category("Compatibility")]
    public async Task A_purge_that_waits_for_a_journal_ends_when_its_slot_has_read_it()
    {
        (MixedCluster stored, _) = await StoredCluster.OpenAsync("purge", s_release, ["n1"], static async old =>
        {
            await old["n1"].RunAsync($"{Payments}; {PaymentFeeds.Tables}");
            await old["n1"].RunAsync(PaymentFeeds.Slot);

            // Only the journal of this transaction has its first two changes.
            await old["n1"].RunAsync(
                "insert into payment values (0, 9); delete from payment where id = 0; update payment set id = -1 where id = 1");
            await old["n1"].AskAsync<bool>("forget");
            await old["n1"].AskAsync<bool>("purge");
            return "";
        });
        await using MixedCluster cluster = stored;
        await cluster.RestartAsync("n1", Build.Present);
        Assert.That(await cluster["n1"].AskAsync<string>("purging"), Is.EqualTo("Running"));

        PaymentFeeds feeds = new();
        Assert.That(await feeds.ReadSlotAsync(cluster["n1"]), Is.EqualTo((string[])["insert 0|9", "delete 0", "update -1|1"]));
        await cluster["n1"].RunAsync("select pg_drop_replication_slot('mirror')");
        await MixedCluster.UntilAsync(async () => await cluster["n1"].AskAsync<string>("purging") == "Done", "the purge is done");
        Assert.That(await cluster["n1"].RunAsync(Rows), Is.EqualTo("5000|12502500"));
    }

    [Test]
    public async Task A_member_that_was_down_catches_up_from_a_retained_log()
    {
        // A shard retains up to three quarters of its size on disk, so its values must not compress. That is too much to be committed.
        await using MixedCluster cluster =
            await MixedCluster.StartAsync(isListed: true, [.. s_nodes.Select(static node => (node, Build.Previous))]);
        await cluster["n1"].AskAsync<bool>("noise 300 1000000");
        await cluster.UntilAsync("n3", static report => report.Problems.Count == 0, "is healthy");
        await cluster.StopAsync("n3");
        await cluster["n1"].AskAsync<bool>("noise 150 1000001");
        await MixedCluster.UntilAsync(() => Task.FromResult(HasRetainedLog(cluster)), "a log is retained");
        await cluster.StopAllAsync(isKilled: true);

        await cluster.StartAllAsync(Build.Present, s_nodes);
        await cluster.UntilAsync("n3", static report => report.Problems.Count == 0, "is healthy");
        await MixedCluster.UntilAsync(() => Task.FromResult(!HasRetainedLog(cluster)), "the retained logs are deleted");

        Assert.That((await cluster["n3"].AskAsync<NodeReport>("status")).Snapshots, Is.Zero);
        await cluster.StopAsync("n1");
        Dictionary<string, string> content = await cluster["n3"].AskAsync<Dictionary<string, string>>("content");
        Assert.That(content.Values.Count(static value => value.StartsWith("1000001 bytes", StringComparison.Ordinal)), Is.EqualTo(150));
    }

    private static bool HasRetainedLog(MixedCluster cluster) =>
        Directory.EnumerateFiles(cluster.Root, "retained-*", SearchOption.AllDirectories).Any();

    private static Task EncryptAsync(MixedCluster cluster, string node)
    {
        cluster.Configure(node, new { ClusterSecret = MixedCluster.Secret, Encryption = new { Passphrase } });
        return cluster.RestartAllAsync(s_release);
    }
}
