namespace ShardForge.Sql.Syntax.Tree;

/// <summary>ALTER DATABASE with options. RENAME TO and OWNER TO are the options <c>rename</c> and <c>owner</c>.</summary>
internal sealed record AlterDatabase(int Position, string Name, IReadOnlyList<OptionItem> Options) : Statement(Position)
{
    /// <summary>Whether this is the first step of a change of <c>colocation</c>, which only stores the new home.</summary>
    public bool IsStep { get; init; }

    /// <summary>
    /// The homes of a move that the cluster makes by itself, for the step that begins it. The step that ends it has no new home.
    /// </summary>
    public (SlotRange From, SlotRange? To)? Narrowing { get; init; }
}

/// <summary>
/// SET or RESET in ALTER ROLE or ALTER DATABASE. A null <paramref name="Role"/> or <paramref name="Database"/> means all.
/// </summary>
/// <remarks>
/// A null <paramref name="Setting"/> is RESET ALL, and one without values is RESET unless it <see cref="IsFromCurrent"/>.
/// </remarks>
internal sealed record AlterSettings(int Position, bool IsOfRole, string? Role, string? Database, SetVariable? Setting)
    : Statement(Position)
{
    public bool IsFromCurrent { get; init; }
}
