namespace ShardForge.Follow.Schemas;

/// <summary>Facts for the finish, which are stored among the agreed objects. Neither side has an object of such a name.</summary>
internal static class Remarks
{
    private const string Prefix = "remark: ";

    public static AgreedObject Value => new(Source: "", Target: null);

    public static bool IsRemark(string name) => name.StartsWith(Prefix, StringComparison.Ordinal);

    public static string Accepted(Omission omission) => $"{Prefix}accepted {omission.Name}";

    /// <summary>The table has had a new file since its copy, and its server does not tell whether the values were converted.</summary>
    public static string Rewritten(Relation table) => $"{Prefix}rewritten {table.Id}";
}
