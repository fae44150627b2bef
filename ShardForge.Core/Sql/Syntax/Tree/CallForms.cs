namespace ShardForge.Sql.Syntax.Tree;

/// <summary>The clauses of a call that no ordinary function stands for.</summary>
internal abstract record CallForm;

/// <summary><c>x IS JSON</c>. <paramref name="Item"/> is <c>value</c>, <c>scalar</c>, <c>array</c> or <c>object</c>.</summary>
internal sealed record JsonTestForm(string Item, bool HasUniqueKeys) : CallForm;

/// <summary><c>JSON_OBJECT</c>, whose arguments are keys and values in turn, or <c>JSON_ARRAY</c>.</summary>
internal sealed record JsonBuildForm(bool IsObject, bool SkipsNulls, bool HasUniqueKeys, bool IsJsonb) : CallForm
{
    /// <summary>Whether RETURNING is missing, so that the result is <c>jsonb</c> if an argument is.</summary>
    public bool InfersType { get; init; }
}

/// <summary>An SQL/JSON aggregate without RETURNING, whose name is that of the function for <c>json</c>.</summary>
internal sealed record JsonAggregateForm : CallForm;

/// <summary><c>x FORMAT JSON</c>, which reads a string as JSON.</summary>
internal sealed record JsonInputForm : CallForm;

/// <summary>An SQL/XML function, or <c>IS DOCUMENT</c>. Names and options are among the arguments, as literals.</summary>
internal sealed record XmlForm(string Keyword) : CallForm;

/// <summary><c>tableoid</c>. The arguments are its value and <c>xmin</c>, which is NULL where an outer join finds no row.</summary>
internal sealed record TableOidForm : CallForm;

/// <summary>Whether a row is in a TABLESAMPLE. The arguments are the percentage and, if it is repeatable, the seed and the ctid.</summary>
internal sealed record SampleForm(bool IsRepeatable) : CallForm;
