using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Settings;

namespace ShardForge.Tests.Metadata;

/// <summary>Changes of the cluster's settings, as every replica of the metadata group applies them.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class SettingTableTests
{
    [Test]
    public void A_change_records_its_author_time_old_value_and_new_value()
    {
        SettingTable table = Set(Set(SettingTable.Empty, "1", at: 5), "2", at: 6);
        Assert.That(table.Changes, Is.EqualTo(new[]
        {
            new StoredChange(1, "a", new Timestamp(5), "n1", null, "1"), new StoredChange(2, "a", new Timestamp(6), "n1", "1", "2"),
        }));
        Assert.That(table.Values, Is.EqualTo(new[] { new StoredSetting("a", "2", 2) }));
    }

    [Test]
    public void A_change_that_names_an_earlier_revision_does_nothing()
    {
        SettingTable table = Set(SettingTable.Empty, "1", at: 5);
        Assert.That(table.With(Command("2", at: 6) with { IfRevision = 0 }, out MetadataOutcome outcome), Is.Null);
        Assert.That(outcome, Is.EqualTo(MetadataOutcome.Outdated));
        Assert.That(table.With(Command("2", at: 6) with { IfRevision = 1 }, out outcome)!.Find("a")!.Value, Is.EqualTo("2"));
        Assert.That(outcome, Is.EqualTo(MetadataOutcome.Ok));
    }

    [Test]
    public void A_change_that_is_proposed_again_does_not_undo_a_later_one()
    {
        SetSettingCommand first = Command("1", at: 5) with { IfRevision = 0 };
        SettingTable table = Set(SettingTable.Empty.With(first, out _)!, "2", at: 6);
        Assert.That(table.With(first, out MetadataOutcome outcome), Is.Null);
        Assert.That(outcome, Is.EqualTo(MetadataOutcome.Ok), "it was done");
        Assert.That(table.Has(first));
    }

    [Test]
    public void The_last_thousand_changes_are_kept()
    {
        SettingTable table = SettingTable.Empty;
        for (int i = 1; i <= SettingTable.ChangesMax + 10; i++)
            table = Set(table, $"{i}", at: (ulong)i);
        Assert.That(table.Changes, Has.Count.EqualTo(SettingTable.ChangesMax));
        Assert.That(table.Changes[0].New, Is.EqualTo("11"));
        Assert.That(table.Changes[^1].New, Is.EqualTo($"{SettingTable.ChangesMax + 10}"));
    }

    [Test]
    public void A_value_from_a_newer_build_is_kept_and_ignored()
    {
        SetSettingCommand newer = new(ClusterSetting.ReplicationFactor.Name, "by zone", null, new Timestamp(5), "n1");
        ClusterState state = States.Formation() with { ChangedSettings = SettingTable.Empty.With(newer, out _)! };
        ClusterState read = ClusterStateCodec.Decode(ClusterStateCodec.Encode(state));
        Assert.That(read.ChangedSettings.Find(newer.Name)!.Value, Is.EqualTo("by zone"));
        Assert.That(read.ReplicationFactor, Is.EqualTo(state.Settings.ReplicationFactor));
    }

    [TestCase("history.window", "02:00:00", "02:00:00")]
    [TestCase("history.window", "25h", "1.01:00:00")]
    [TestCase("history.window", "1.5m", "00:01:30")]
    [TestCase("shard.max-bytes", "64MiB", "67108864")]
    [TestCase("shard.max-bytes", "none", "none")]
    [TestCase("replication.factor", "5", "5")]
    public void Values_are_parsed_from_human_readable_text(string name, string text, string kept) =>
        Assert.That(ClusterSetting.Find(name).Normalize(text), Is.EqualTo(kept));

    [TestCase("history.window", "25:00:00")]
    [TestCase("history.window", "10")]
    [TestCase("history.window", "366d")]
    [TestCase("history.window", "-1s")]
    [TestCase("operation.timeout", "0s")]
    [TestCase("shard.max-bytes", "1KiB")]
    [TestCase("shard.max-bytes", "9999999999999TiB")]
    [TestCase("replication.factor", "0")]
    [TestCase("replication.factor", "three")]
    public void An_invalid_value_is_rejected_with_the_name_of_its_setting(string name, string text) =>
        Assert.That(Assert.Throws<ConfigurationException>(() => ClusterSetting.Find(name).Normalize(text))!.Setting, Is.EqualTo(name));

    private static SettingTable Set(SettingTable table, string value, ulong at) => table.With(Command(value, at), out _)!;

    private static SetSettingCommand Command(string value, ulong at) => new("a", value, null, new Timestamp(at), "n1");
}
