using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using ShardForge.Common;
using ShardForge.Hosting;

namespace ShardForge.Tests.Docs;

/// <summary>Instruments are part of the surface: docs/reference/monitoring.md has all of those that a node records on.</summary>
/// <remarks><c>SHARDFORGE_REWRITE=1 dotnet test --filter InstrumentTests</c> writes the table anew; read the difference.</remarks>
[TestFixture]
public sealed class InstrumentTests
{
    private const string TableBegin = "<!-- instruments -->", TableEnd = "<!-- end of instruments -->";

    /// <summary>What a node alone, in memory, without errors and in its first second has nothing to say about.</summary>
    private static readonly string[] s_silentAlone =
    [
        Instruments.FastPathUses, Instruments.TransactionRetries, Instruments.LockWait, Instruments.StallDuration, Instruments.RoundTrip,
        Instruments.DiskFree, Instruments.FeedLag, Instruments.HoldAge, Instruments.CertificateExpiresIn, Instruments.ClosedTimestampAge,
        Instruments.BackupAge, Instruments.SqlErrors, Instruments.ServiceLeader, Instruments.ServiceFailures,
        Instruments.AdmissionWait,
        Instruments.ColdSize, Instruments.ColdCacheSize, Instruments.ColdUploaded, Instruments.ColdFetched, Instruments.ColdErrors,
    ];

    [Test]
    public async Task The_documentation_has_the_instruments_of_a_running_node()
    {
        string nodeId = $"documented-{Guid.NewGuid():N}";
        ConcurrentDictionary<string, Instrument> published = new(StringComparer.Ordinal);
        ConcurrentDictionary<string, bool> recorded = new(StringComparer.Ordinal);
        using MeterListener listener = new();
        listener.InstrumentPublished = (instrument, self) =>
        {
            if (instrument.Meter.Name != ShardForgeDiagnostics.MeterName)
                return;
            published[instrument.Name] = instrument;
            self.EnableMeasurementEvents(instrument);
        };
        listener.SetMeasurementEventCallback<int>((instrument, _, tags, _) => Note(instrument, tags));
        listener.SetMeasurementEventCallback<long>((instrument, _, tags, _) => Note(instrument, tags));
        listener.SetMeasurementEventCallback<double>((instrument, _, tags, _) => Note(instrument, tags));
        listener.Start();

        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2, NodeId = nodeId }))
        {
            byte[] key = "key"u8.ToArray();
            await db.PutAsync(key, key);
            await using ShardForgeTransaction late = await db.BeginTransactionAsync();
            await late.PutAsync(key, key);
            await db.PutAsync(key, key);
            Assert.That(async () => await late.CommitAsync(), Throws.InstanceOf<TransactionConflictException>());
            listener.RecordObservableInstruments();
        }

        Assert.That(published.Keys.Except(recorded.Keys).Except(s_silentAlone), Is.Empty, "instruments that a node never records on");
        Assert.That(Table(published.Values), Is.EqualTo(ReadTable(Table(published.Values))),
            "docs/reference/monitoring.md has other instruments; SHARDFORGE_REWRITE=1 writes them anew");

        void Note(Instrument instrument, ReadOnlySpan<KeyValuePair<string, object?>> tags)
        {
            foreach (KeyValuePair<string, object?> tag in tags)
            {
                if (tag.Key == ShardForgeDiagnostics.NodeTag && nodeId.Equals(tag.Value))
                    recorded[instrument.Name] = true;
            }
        }
    }

    private static string Table(IEnumerable<Instrument> instruments)
    {
        IEnumerable<string> lines = instruments.OrderBy(static instrument => instrument.Name, StringComparer.Ordinal)
            .Select(
                static instrument => $"| `{instrument.Name}` | {KindOf(instrument)} | `{instrument.Unit}` | {instrument.Description} |");
        return $"\n\n| instrument | kind | unit | what it says |\n|---|---|---|---|\n{string.Join('\n', lines)}\n\n";
    }

    private static string KindOf(Instrument instrument) => instrument.GetType().Name.Split('`')[0] switch
    {
        "Histogram" => "histogram",
        "Counter" or "ObservableCounter" => "counter",
        "ObservableGauge" => "gauge",
        string other => throw new InvalidOperationException($"{instrument.Name} is a {other}, which has no name here."),
    };

    private static string ReadTable(string expected)
    {
        string path = Path.Combine(RepositoryFiles.Root, "docs", "reference", "monitoring.md"), page = File.ReadAllText(path);
        int begin = page.IndexOf(TableBegin, StringComparison.Ordinal) + TableBegin.Length;
        int end = page.IndexOf(TableEnd, StringComparison.Ordinal);
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") != "1")
            return page[begin..end];
        File.WriteAllText(path, page[..begin] + expected + page[end..]);
        return expected;
    }
}
