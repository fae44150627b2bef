using System.Net;
using ShardForge.Node;

namespace ShardForge.Tests.Cluster;

/// <summary>The division of a node's memory follows the table in <c>docs/memory.md</c>.</summary>
public sealed class MemoryShareTests
{
    private const long Percent = 4 * 1024 * 1024;
    private static readonly ShardForgeConfig s_config = new() { Durable = false, MemoryBytes = 100 * Percent };

    [TestCase(0, 2)]
    [TestCase(7, 6)]
    public void Every_part_gets_its_share_and_the_links_divide_theirs(int members, int peers)
    {
        MemoryBudget budget = MemoryBudget.Of(s_config with
        {
            Members = Enumerable.Range(1, members).ToDictionary(static i => $"n{i}", static EndPoint (i) => new DnsEndPoint("db", i)),
        }, processBytes: 0);
        Limits limits = budget.Config.Limits;
        long[] parts =
        [
            budget.Config.StorageResources.BlockCacheBytes, budget.Config.StorageResources.WriteBufferBytes, budget.SpareBufferBytes,
            limits.AllStatementsBytesMax, limits.StatementBytesMax, budget.TransactionBytes, budget.IndexBuildBytes,
            limits.PeerQueueBytesMax * peers, limits.ProposalBytesMax, budget.PlanBytes, budget.LogCacheBytes,
        ];
        Assert.That(parts.Select(static bytes => (double)bytes / Percent), Is.EqualTo(new[] { 20, 20, 5, 18, 9, 22, 6, 6, 4, 3, 1 }));
    }

    [TestCase("cache", 60, 0.5)]
    [TestCase("cache", 10, 1)]
    [TestCase("cache", 80, 0.25)]
    [TestCase("buffers", 60, 0.5)]
    [TestCase("statements", 59, 0.5)]
    [TestCase("session", 59, 0.5)]
    [TestCase("session", 10, 1)]
    [TestCase("transactions", 61, 0.5)]
    [TestCase("proposals", 52, 0.5)]
    [TestCase("links", 53, 0.5)]
    public void A_chosen_limit_keeps_its_value_and_the_other_parts_shrink_to_fit_the_rest(string part, int percent, double scale)
    {
        long bytes = percent * Percent;
        (ShardForgeConfig Config, Func<MemoryBudget, long> Read) chosen = part switch
        {
            "cache" => (s_config with { StorageResources = new() { BlockCacheBytes = bytes } },
                static it => it.Config.StorageResources.BlockCacheBytes),
            "buffers" => (s_config with { StorageResources = new() { WriteBufferBytes = bytes } },
                static it => it.Config.StorageResources.WriteBufferBytes),
            "statements" => (With(new() { AllStatementsBytesMax = bytes }), static it => it.Config.Limits.AllStatementsBytesMax),
            "session" => (With(new() { StatementBytesMax = bytes }),
                static it => Math.Min(it.Config.Limits.StatementBytesMax, it.Config.Limits.AllStatementsBytesMax)),
            "transactions" => (With(new() { TransactionBytesMax = (int)(bytes / 2) }), static it => it.TransactionBytes),
            "proposals" => (With(new() { ProposalBytesMax = bytes }), static it => it.Config.Limits.ProposalBytesMax),
            _ => (With(new() { PeerQueueBytesMax = bytes / 2 }), static it => 2 * it.Config.Limits.PeerQueueBytesMax),
        };
        MemoryBudget budget = MemoryBudget.Of(chosen.Config, processBytes: 0);
        Assert.That((chosen.Read(budget), budget.IndexBuildBytes), Is.EqualTo((bytes, (long)(6 * Percent * scale))));

        static ShardForgeConfig With(Limits limits) => s_config with { Limits = limits };
    }

    [Test]
    public void Limits_that_fit_one_by_one_are_refused_together_but_only_under_a_budget_that_was_set()
    {
        ShardForgeConfig config = s_config with
        {
            StorageResources = new() { BlockCacheBytes = 43 * Percent, WriteBufferBytes = 43 * Percent },
        };
        Assert.That(() => MemoryBudget.Of(config, processBytes: 0),
            Throws.TypeOf<ConfigurationException>().With.Message.Contains("BlockCacheBytes").And.Message.Contains("WriteBufferBytes"));
        Assert.That(MemoryBudget.Of(config with { MemoryBytes = null }, 200 * Percent).IndexBuildBytes, Is.EqualTo(6 * Percent));
        Assert.That(MemoryBudget.Of(config with { MemoryBytes = null }, processBytes: 0).Bytes, Is.Null);
    }
}
