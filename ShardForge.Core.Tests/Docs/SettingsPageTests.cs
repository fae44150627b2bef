using System.Collections;
using System.Data.Common;
using System.Globalization;
using System.Reflection;
using System.Text.RegularExpressions;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Storage;

namespace ShardForge.Tests.Docs;

/// <summary>The reference lists every setting with its default, and nothing else.</summary>
public sealed partial class SettingsPageTests
{
    /// <summary>These defaults are objects or depend on the machine, so the pages describe them in words.</summary>
    private static readonly string[] s_describedInWords =
    [
        nameof(ShardForgeConfig.StorageEngine), nameof(ShardForgeConfig.StorageResources), nameof(ShardForgeConfig.Limits),
        nameof(ShardForgeConfig.TimeProvider), nameof(StorageResourceOptions.BackgroundJobs),
    ];

    [TestCase("settings.md", typeof(ShardForgeConfig))]
    [TestCase("settings.md", typeof(StorageResourceOptions))]
    [TestCase("settings.md", typeof(ColdStorageOptions))]
    [TestCase("settings.md", typeof(ShardForge.Backup.EncryptionOptions))]
    [TestCase("settings.md", typeof(PostgresListenerOptions))]
    [TestCase("settings.md", typeof(PeerTlsOptions))]
    [TestCase("settings.md", typeof(ShardForge.Backup.BackupStoreOptions))]
    [TestCase("settings.md", typeof(ShardForgeHostingOptions))]
    [TestCase("limits.md", typeof(Limits))]
    [TestCase("storage-engines.md", typeof(LsmOptions))]
    [TestCase("storage-engines.md", typeof(SqliteOptions))]
    [TestCase("storage-engines.md", typeof(MemoryOptions))]
    public void Every_option_is_listed_with_its_default(string page, Type options)
    {
        object defaults = Activator.CreateInstance(options)!;
        IEnumerable<string> actual = options.GetProperties(BindingFlags.Public | BindingFlags.Instance)
            .Select(property => Pair(property.Name, Show(property.Name, property.GetValue(defaults))));
        IEnumerable<string> listed = new ReferencePage(page).Rows($"`{options.Name}`")
            .Select(static row => Pair(row[0].Trim('`'), row[1].Trim('`')));
        Assert.That(listed, Is.EquivalentTo(actual));

        static string Pair(string name, string value) => s_describedInWords.Contains(name) ? name : $"{name} = {value}";
    }

    [Test]
    public void Every_cluster_setting_is_listed()
    {
        IEnumerable<string> listed = new ReferencePage("settings.md").Rows("While the cluster runs").Select(static row => row[0].Trim('`'));
        Assert.That(listed, Is.EquivalentTo(ClusterSetting.All.Select(static setting => setting.Name)));
    }

    [Test]
    public async Task Every_session_setting_is_listed_with_its_default()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using DbCommand show = db.Sql.CreateCommand("show all");
        await using DbDataReader reader = await show.ExecuteReaderAsync();
        List<string> actual = [];
        while (await reader.ReadAsync())
            actual.Add($"{reader.GetString(0)} = {reader.GetString(1)}");

        IEnumerable<string> listed = SettingWithDefault().Matches(new ReferencePage("settings.md").Section("SQL session settings"))
            .Select(static match => $"{match.Groups["name"].Value} = {match.Groups["value"].Value.Trim('\'')}");
        Assert.That(listed, Is.EquivalentTo(actual));
    }

    private static string Show(string name, object? value) => value switch
    {
        null => "none",
        bool flag => flag ? "true" : "false",
        ICollection { Count: 0 } => "empty",
        TimeSpan { Days: > 0, Hours: 0, Minutes: 0 } time => FormattableString.Invariant($"{time.Days} days"),
        TimeSpan { Seconds: 0 } time => FormattableString.Invariant($"{time.TotalMinutes} min"),
        TimeSpan time => FormattableString.Invariant($"{time.TotalSeconds} s"),
        int number => ShowNumber(name, number),
        long number => ShowNumber(name, number),
        _ => value.ToString()!,
    };

    private static string ShowNumber(string name, long number)
    {
        bool isSize = name.Contains("Bytes", StringComparison.Ordinal);
        foreach ((string unit, long size) in new[] { ("GiB", 1L << 30), ("MiB", 1L << 20), ("KiB", 1L << 10) })
        {
            if (isSize && number > 0 && number % size == 0 && number / size < 1024)
                return FormattableString.Invariant($"{number / size} {unit}");
        }

        return number.ToString("N0", CultureInfo.InvariantCulture);
    }

    // A table row begins with | `name` | `value`, and a paragraph has `name` (`value`).
    [GeneratedRegex(@"^\| `(?<name>[\w.]+)` \| `(?<value>[^`]+)`|(?<!^\|.*)`(?<name>\w+)` \(`(?<value>[^`]+)`\)", RegexOptions.Multiline)]
    private static partial Regex SettingWithDefault();
}
