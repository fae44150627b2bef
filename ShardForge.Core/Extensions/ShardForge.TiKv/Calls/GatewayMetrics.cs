using System.Diagnostics;
using System.Diagnostics.Metrics;
using ShardForge.Hosting;

namespace ShardForge.TiKv.Calls;

/// <summary>The gateway's instruments, on the node's meter. The node itself measures the duration of each read and write.</summary>
internal sealed class GatewayMetrics
{
    private readonly KeyValuePair<string, object?> _node;
    private readonly Counter<long> _commands;

    public GatewayMetrics(IMeterFactory meters, ShardForgeCluster node, GatewayMemory memory)
    {
        Meter meter = meters.Create(ShardForgeDiagnostics.MeterName);
        _node = new(ShardForgeDiagnostics.NodeTag, node.NodeId);
        _commands = meter.CreateCounter<long>("shardforge.tikv.commands", "{command}", "Commands of TiKV clients that were answered.");
        meter.CreateObservableGauge(
            "shardforge.tikv.memory", () => new Measurement<long>(memory.Bytes, _node), "By", "The used part of the gateway's memory.");
    }

    /// <param name="command">The name of the method, such as <c>RawGet</c>.</param>
    /// <param name="error">The kind of failure, or null for a success.</param>
    public void Count(string command, string? error = null)
    {
        if (!_commands.Enabled)
            return;
        TagList tags = new() { _node, { "db.operation.name", command } };
        if (error is not null)
            tags.Add("error.type", error);
        _commands.Add(1, tags);
    }
}
