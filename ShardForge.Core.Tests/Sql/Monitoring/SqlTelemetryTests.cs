using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Net;
using System.Text.Json;
using System.Text.RegularExpressions;
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Tests.Docs;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Monitoring.MonitoringCalls;

namespace ShardForge.Tests.Sql.Monitoring;

/// <summary>Tests the spans and metrics of SQL, and that <c>samples/Monitoring</c> uses only metrics that exist.</summary>
/// <remarks>A listener switches on the telemetry of all nodes in the process, so these tests run alone.</remarks>
[NonParallelizable]
[Spread]
public sealed partial class SqlTelemetryTests
{
    private const string Node = "observed";

    [Test]
    public async Task Each_statement_has_a_span_without_its_values()
    {
        await using ShardForgeCluster db = await OpenObservedAsync();
        await using ShardForgeConnection session = await db.OpenAsync("create table users (id int primary key, name text)");
        ConcurrentQueue<Activity> ended = new();
        using ActivityListener listener = new()
        {
            ShouldListenTo = static source => source.Name == ShardForgeDiagnostics.ActivitySourceName,
            Sample = static (ref _) => ActivitySamplingResult.AllData,
            ActivityStopped = ended.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        using Activity request = new Activity("request").Start();
        await using (ShardForgeDbTransaction transaction = await session.BeginTransactionAsync())
        {
            await session.RunAsync("insert into users values (1, 'Ada')");
            await transaction.CommitAsync();
        }

        await using ShardForgeCommand read = new("select name from users where id = 1", session);
        for (int i = 0; i < 100; i++)
        {
            await using ShardForgeDataReader reader = await read.ExecuteReaderAsync();
            Assert.That(Activity.Current, Is.SameAs(request));
        }

        await session.RunAsync("select 1 / (id - 1) from public.users").StateAsync();

        Activity[] spans = [.. ended.Where(span => span.ParentSpanId == request.SpanId)];
        Assert.That(spans.CountBy(static span => $"{span.DisplayName}|{span.GetTagItem("db.query.text")}|{span.Status}|"
            + $"{span.GetTagItem("db.response.status_code")}").Select(static each => $"{each.Value} {each.Key}"), Is.EqualTo(new[]
        {
            "1 INSERT users|insert into users values ($1, $2)|Unset|", "1 COMMIT|COMMIT|Unset|",
            "100 SELECT users|select name from users where id = $1|Unset|",
            "1 SELECT public.users|select $1 / (id - $2) from public.users|Error|22012",
        }));
        Assert.That(spans.Select(static span => $"{span.Kind} {span.GetTagItem("db.system.name")}"), Is.All.EqualTo("Client shardforge"));
        Assert.That(ended.Any(span => span.ParentSpanId == spans[1].SpanId), "the shard's step is a child of the commit");
    }

    [Test]
    public async Task Durations_errors_and_connections_are_measured()
    {
        using Recorder metrics = new();
        await RunSomeSqlAsync(metrics);
        Assert.That(metrics.Measurements.Where(static each => each.Name == "shardforge.sql.errors")
            .Select(static each => each.Tags["db.response.status_code"]), Is.EqualTo(new[] { "22012", "42601", "42P01", "42P01" }));
        Assert.That(metrics.Measurements.Single(static each => each.Name == "shardforge.sql.connections").Value, Is.EqualTo(1));
        Assert.That(metrics.Measurements.Where(static each => each.Name == "db.client.operation.duration")
            .Select(static each => $"{each.Tags["db.operation.name"]} {each.Tags.GetValueOrDefault("error.type")}"),
            Is.SupersetOf(new[] { "CREATE ", "INSERT ", "SELECT ", "SELECT 22012", "DELETE 42P01" }));
    }

    [TestCase("alerts.yml")]
    [TestCase("alerts.test.yml")]
    [TestCase("dashboard.json")]
    public async Task The_monitoring_sample_names_only_metrics_and_labels_that_are_emitted(string file)
    {
        using Recorder metrics = new();
        await RunSomeSqlAsync(metrics);
        IEnumerable<string> emitted = metrics.Instruments.SelectMany(PrometheusNamesOf)
            .Concat(metrics.Measurements.SelectMany(static each => each.Tags.Keys).Select(static tag => tag.Replace('.', '_')));

        string text = await File.ReadAllTextAsync(Path.Combine(RepositoryFiles.Root, "samples", "Monitoring", file));
        if (file.EndsWith(".json", StringComparison.Ordinal))
        {
            using JsonDocument dashboard = JsonDocument.Parse(text);
            text = string.Join('\n', dashboard.RootElement.GetProperty("panels").EnumerateArray()
                .SelectMany(static panel => panel.GetProperty("targets").EnumerateArray())
                .Select(static target => $"{target.GetProperty("expr")} {target.GetProperty("legendFormat")}"));
        }

        string[] named = [.. NameWithUnderscore().Matches(text).Select(static match => match.Value)];
        string[] ofPrometheus = ["histogram_quantile", "predict_linear", "rule_files", "input_series", "alert_rule_test", "eval_time",
            "exp_alerts", "exp_labels", "exp_annotations"];
        Assert.That(named.Except(ofPrometheus), Is.Not.Empty);
        Assert.That(named.Except(ofPrometheus).Except(emitted), Is.Empty);
    }

    /// <summary>Returns the series that OpenTelemetry's Prometheus exporter makes of an instrument.</summary>
    private static string[] PrometheusNamesOf(Instrument instrument)
    {
        string name = instrument.Name.Replace('.', '_') + instrument.Unit switch { "s" => "_seconds", "By" => "_bytes", _ => "" };
        return instrument switch
        {
            Histogram<double> => [$"{name}_bucket", $"{name}_sum", $"{name}_count"],
            Counter<long> or ObservableCounter<long> => [$"{name}_total"],
            _ => [name],
        };
    }

    private static async Task RunSomeSqlAsync(Recorder metrics)
    {
        await using ShardForgeCluster db = await OpenObservedAsync();
        await db.RunAsync("create table t (id int); insert into t values (0); select * from t");
        await db.RunAsync("select 1 / id from t").StateAsync();
        await db.RunAsync("selec").StateAsync();
        await using NpgsqlConnection client = await Wire.Connections.ConnectAsync(db);
        await Wire.Connections.StateAsync(Wire.Connections.AskAsync(client, "delete from nowhere"));
        await db.RunAsync("delete from nowhere").StateAsync();

        // The node may stop before it has seen the client close, and then rightly counts the 57P01 that it sends.
        metrics.Stop();
    }

    private static Task<ShardForgeCluster> OpenObservedAsync() => OpenNodeAsync(static config => config with
    {
        NodeId = Node,
        Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
    });

    // Grafana's own variables begin with an underscore.
    [GeneratedRegex(@"\b[a-z][a-z0-9]*_\w+")]
    private static partial Regex NameWithUnderscore();

    private sealed class Recorder : IDisposable
    {
        private readonly MeterListener _listener = new();

        public Recorder()
        {
            _listener.InstrumentPublished = (instrument, self) =>
            {
                if (instrument.Meter.Name != ShardForgeDiagnostics.MeterName)
                    return;
                Instruments.Enqueue(instrument);
                self.EnableMeasurementEvents(instrument);
            };
            _listener.SetMeasurementEventCallback<int>((instrument, value, tags, _) => Add(instrument, value, tags));
            _listener.SetMeasurementEventCallback<long>((instrument, value, tags, _) => Add(instrument, value, tags));
            _listener.SetMeasurementEventCallback<double>((instrument, value, tags, _) => Add(instrument, value, tags));
            _listener.Start();
        }

        public ConcurrentQueue<Instrument> Instruments { get; } = new();

        public ConcurrentQueue<(string Name, double Value, Dictionary<string, object?> Tags)> Measurements { get; } = new();

        /// <summary>Reads the gauges, and records nothing after that.</summary>
        public void Stop()
        {
            _listener.RecordObservableInstruments();
            _listener.Dispose();
        }

        public void Dispose() => _listener.Dispose();

        private void Add(Instrument instrument, double value, ReadOnlySpan<KeyValuePair<string, object?>> tags)
        {
            Dictionary<string, object?> all = new(tags.ToArray());
            if (Node.Equals(all[ShardForgeDiagnostics.NodeTag]))
                Measurements.Enqueue((instrument.Name, value, all));
        }
    }
}
