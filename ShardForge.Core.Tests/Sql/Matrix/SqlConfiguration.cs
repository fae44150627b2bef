using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Matrix;

/// <summary>How a test sends its statements.</summary>
public enum Sending
{
    /// <summary>Each text is new to the node, so it is planned when it runs.</summary>
    Once,

    /// <summary>The node has a cached plan for the text, which is when most fast paths start.</summary>
    Repeated,

    /// <summary>The statement is prepared first, with PREPARE or with the protocol's Parse message.</summary>
    Prepared,
}

/// <summary>One combination of the settings that must not change any answer.</summary>
public sealed record SqlConfiguration(bool HasFastPaths, Sending Sending, bool HasTinyWorkMem, int Nodes, bool IsSpread = false)
{
    private static readonly bool[] s_both = [false, true];

    public static IReadOnlyList<SqlConfiguration> All { get; } =
    [
        .. from hasFastPaths in s_both
           from sending in Enum.GetValues<Sending>()
           from hasTinyWorkMem in s_both
           from isCluster in s_both
           from isSpread in s_both
           select new SqlConfiguration(hasFastPaths, sending, hasTinyWorkMem, isCluster ? 3 : 1, isSpread),
    ];

    /// <summary>The general path alone, which defines the behaviour.</summary>
    public static SqlConfiguration Reference { get; } = new(HasFastPaths: false, Sending.Once, HasTinyWorkMem: false, Nodes: 1);

    /// <summary>The SET statements that give a session this configuration.</summary>
    public string Settings => string.Join("; ", FastPathNames.All
        .Select(path => $"set {FastPathNames.SettingOf(path)} = {(HasFastPaths ? "on" : "off")}")
        .Append($"set work_mem = '{(HasTinyWorkMem ? "64kB" : "64MB")}'"));

    public override string ToString() =>
        $"{(HasFastPaths ? "fast" : "general")}-{Sending}-{(HasTinyWorkMem ? "64kB" : "64MB")}-{(Nodes == 1 ? "1node" : "3nodes")}"
        + (IsSpread ? "-spread" : "");
}
