using ShardForge.Backup;
using ShardForge.Backup.Sealing;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cli;

/// <summary>A text that a template or a shell has not replaced protects nothing new, and still opens what it has protected.</summary>
[NonParallelizable]
public sealed class PlaceholderTests
{
    private const string Placeholder = "${PASSPHRASE}";

    [Test]
    public async Task A_node_refuses_a_placeholder([Values("${DB_PASSWORD}", "<your password>", "changeme")] string text)
    {
        using TempFolder data = new(), store = new();
        ShardForgeConfig config = new() { DataDirectory = data };
        foreach (ShardForgeConfig each in (ShardForgeConfig[])
        [
            config with { Postgres = new() { AdministratorPassword = text } },
            config with { Encryption = new() { Passphrase = text } },
            With(new() { Folder = store, Passphrase = text }),
            With(new() { Folder = store, Encryption = BackupEncryption.FromPassphrase(text) }),
        ])
        {
            await Assert.ThatAsync(() => ShardForgeCluster.OpenAsync(each),
                Throws.InstanceOf<ConfigurationException>().With.Message.Contains("placeholder").And.Message.Not.Contains(text));
            Assert.That(Directory.GetFileSystemEntries(data), Is.Empty);
        }

        ShardForgeConfig With(BackupStoreOptions options) =>
            config with { BackupStores = new Dictionary<string, BackupStoreOptions>(StringComparer.Ordinal) { ["nas"] = options } };
    }

    [Category("Slow")]
    [Test]
    public async Task A_directory_with_a_placeholder_opens_and_gets_a_new_passphrase()
    {
        using TempFolder data = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 1 };

        // As a key service, the passphrase passes unseen, as it did in version 0.7.
        await using (ShardForgeCluster old = await OpenAsync(new() { KeyWrapper = new PassphraseWrapper(Placeholder) }))
            await old.PutAsync("key", "value");
        await using (ShardForgeCluster kept = await OpenAsync(new() { Passphrase = Placeholder }))
            Assert.That(kept.GetStatus().Recommendations, Has.One.Contains("placeholder"));
        await using ShardForgeCluster changed = await OpenAsync(new() { Passphrase = "a new one", EarlierPassphrases = [Placeholder] });
        Assert.That(await changed.GetStringAsync("key"), Is.EqualTo("value"));

        Task<ShardForgeCluster> OpenAsync(EncryptionOptions keys) => ShardForgeCluster.OpenAsync(config with { Encryption = keys });
    }

    [TestCase("backup create")]
    [TestCase("archive start")]
    public async Task The_command_writes_nothing_under_a_placeholder(string command)
    {
        using TempFolder data = new(), store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 1 });
        Environment.SetEnvironmentVariable("SHARDFORGE_PASSPHRASE", Placeholder);
        try
        {
            ToolRun run = await ToolRun.CallAsync([.. command.Split(' '), store, "--chain", "c", "--data", data]);
            Assert.That(run.Code, Is.EqualTo(ExitCode.Failed), run.Error);
            Assert.That(run.Error, Does.Contain("placeholder"));
            Assert.That(Directory.GetFileSystemEntries(store), Is.Empty);
        }
        finally
        {
            Environment.SetEnvironmentVariable("SHARDFORGE_PASSPHRASE", null);
        }
    }
}
