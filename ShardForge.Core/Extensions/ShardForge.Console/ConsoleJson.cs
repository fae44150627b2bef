using System.Text.Json.Serialization;
using ShardForge.Admin;

namespace ShardForge.WebConsole;

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true)]
[JsonSerializable(typeof(ConsoleData))]
[JsonSerializable(typeof(ConsoleUser))]
[JsonSerializable(typeof(ConsoleStatus))]
[JsonSerializable(typeof(MetricGraphs))]
[JsonSerializable(typeof(IReadOnlyList<DatabaseOverview>))]
[JsonSerializable(typeof(TablePage))]
[JsonSerializable(typeof(TableDefinition))]
[JsonSerializable(typeof(KeyPage))]
[JsonSerializable(typeof(BackupOverview))]
[JsonSerializable(typeof(ClusterListing<BackgroundTaskStatus>))]
[JsonSerializable(typeof(ClusterListing<ClusterEvent>))]
[JsonSerializable(typeof(ClusterListing<StatementOverview>))]
[JsonSerializable(typeof(ClusterListing<SessionOverview>))]
[JsonSerializable(typeof(ClusterListing<SlowStatement>))]
[JsonSerializable(typeof(ActionRequest))]
[JsonSerializable(typeof(AdminAction))]
[JsonSerializable(typeof(EditorRequest))]
[JsonSerializable(typeof(EditorAnswer))]
internal sealed partial class ConsoleJson : JsonSerializerContext;
