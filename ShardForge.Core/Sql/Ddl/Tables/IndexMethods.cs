using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>What the definition of an index other than a B-tree or a hash index, or of an exclusion constraint, may contain.</summary>
/// <remarks>Their storage parameters and the options of their operator classes tune PostgreSQL's pages. They are only stored.</remarks>
internal static class IndexMethods
{
    public static bool IsOther(string? method) =>
        method is OperatorClasses.Gin or OperatorClasses.Gist or OperatorClasses.SpGist or OperatorClasses.Brin
        || OperatorClasses.IsOfVectors(method);

    public static void RejectUnsupported(CreateIndex create)
    {
        string? missing = create switch
        {
            { IsUnique: true } => "unique indexes",
            { Include.Count: > 0 } when OperatorClasses.IsOfVectors(create.Method) => "included columns",
            { Items.Count: > 1 } when OperatorClasses.IsOfVectors(create.Method) => "multicolumn indexes",
            { Operators.Count: > 0 } when OperatorClasses.IsOfVectors(create.Method) => "exclusion constraints",
            { Include.Count: > 0, Method: OperatorClasses.Gin or OperatorClasses.Brin } => "included columns",
            { Items.Count: > 1, Method: OperatorClasses.SpGist } => "multicolumn indexes",
            { Operators.Count: > 0, Method: OperatorClasses.Gin or OperatorClasses.Brin } => "exclusion constraints",
            _ when create.Items.Any(static item => item.IsDescending) => "ASC/DESC options",
            _ when create.Items.Any(static item => item.IsNullsFirst is not null) => "NULLS FIRST/LAST options",
            _ => null,
        };
        if (missing is not null)
            throw new SqlException(SqlState.FeatureNotSupported, $"access method \"{create.Method}\" does not support {missing}");
    }

    /// <summary>Adds the method and the operator classes to an index whose columns are known.</summary>
    public static TableIndex Complete(DdlContext context, Table table, TableIndex index, CreateIndex create)
    {
        index = index with { Method = create.Method ?? "btree", IsHash = false, Operators = create.Operators };
        if (!IsOther(index.Method))
            return index;
        IndexLayout plain = table.Storage.LayoutOf(index with { Method = null });
        return index with
        {
            Columns = [.. index.Columns.Select((column, i) =>
                WithClass(context, index.Method, column, plain.Columns[i].Type, create.Items[i]))],
        };
    }

    /// <summary>Checks the operator classes, which a change of a column's type must do again.</summary>
    public static void Verify(Table table, IndexLayout layout)
    {
        foreach ((int i, OperatorClass each) in layout.Classes.Index())
        {
            SqlType type = layout.Columns[i].Type;
            if (each.Extension is { } extension && table.Catalog is { } catalog && catalog.Extensions.Find(extension) is null)
                throw OperatorClasses.NoDefault(each.Method, type);
            if (each.Tokens == TokenScheme.Array && !type.Element!.Format.HasOrder)
                throw new SqlException(SqlState.UndefinedFunction, $"could not identify a comparison function for type {type.Element}");
            if (each.Tokens is TokenScheme.Array or TokenScheme.Scalar)
                KeyEncoding.RequireKeyType(each.Tokens == TokenScheme.Array ? type.Element! : type);
            if (layout.Index.IsExclusion)
                ExclusionRule.Verify(each, type, layout.Index.Operators[i]);
            if (type.Format is EmbeddingFormat format && OperatorClasses.IsOfVectors(each.Method))
                VerifyVectors(layout.Index, format, VectorLayout.DimensionsOf(table, layout));
        }
    }

    // The limits are pgvector's, so that a dump can be restored there.
    private static void VerifyVectors(TableIndex index, EmbeddingFormat format, int dimensions)
    {
        int dimensionsMax = format.IsHalf ? 4_000 : 2_000;
        if (dimensions < 0)
            throw new SqlException(SqlState.InvalidParameterValue, "column does not have dimensions");
        if (dimensions > dimensionsMax)
        {
            throw new SqlException(
                SqlState.LimitExceeded, $"column cannot have more than {dimensionsMax} dimensions for {index.Method} index");
        }

        if (index.NumberOption("ef_construction", 64) < 2 * index.NumberOption("m", 16))
            throw new SqlException(SqlState.InvalidParameterValue, "ef_construction must be greater than or equal to 2 * m");
    }

    /// <summary>Checks the storage parameters of an index, and returns them as they are stored.</summary>
    public static List<string> ReadOptions(string method, IEnumerable<OptionItem> options) =>
        [.. RequireDistinct([.. options]).Select(option => ReadOption(method, option))];

    private static IReadOnlyList<OptionItem> RequireDistinct(IReadOnlyList<OptionItem> options) =>
        options.CountBy(static option => option.Name, StringComparer.Ordinal).FirstOrDefault(static each => each.Value > 1).Key is { } twice
            ? throw new SqlException(SqlState.InvalidParameterValue, $"parameter \"{twice}\" specified more than once") : options;

    private static string ReadOption(string method, OptionItem option)
    {
        (int Min, int Max)? limits = (method, option.Name) switch
        {
            (OperatorClasses.Gin, "gin_pending_list_limit") => (64, int.MaxValue),
            (OperatorClasses.Gist or OperatorClasses.SpGist, "fillfactor") => (10, 100),
            (OperatorClasses.Hnsw, "m") => (2, 100),
            (OperatorClasses.Hnsw, "ef_construction") => (4, 1_000),
            (OperatorClasses.Ivfflat, "lists") => (1, 32_768),
            (OperatorClasses.Brin, "pages_per_range") => (1, 131_072),
            (OperatorClasses.Gin, "fastupdate") or (OperatorClasses.Gist, "buffering") or (OperatorClasses.Brin, "autosummarize") => null,
            _ => throw Unknown(option),
        };
        string value = option.Value ?? "true";
        bool isValid = limits is var (min, max) ? IsBetween(value, min, max) : (option.Name == "buffering" && value == "auto")
            || value.ToUpperInvariant() is "ON" or "OFF" or "TRUE" or "FALSE" or "YES" or "NO" or "1" or "0";
        return isValid ? $"{option.Name}={value}" : throw Invalid(option);
    }

    private static IndexColumn WithClass(DdlContext context, string method, IndexColumn column, SqlType type, IndexItem item)
    {
        if (item.OperatorClass is not { } name)
            return column;
        if (OperatorClasses.IsOfVectors(method) && name.Name is "bit_hamming_ops" or "bit_jaccard_ops")
            throw SqlException.NotSupported($"An index with the method {method} on the type bit", item.Position);
        if (OperatorClasses.All.FirstOrDefault(each => each.Method == method && each.Name == name.Name) is not { } named
            || (named.Extension is null ? name.Schema is not (null or SystemRelation.PgCatalog)
                : context.Catalog.Extensions.FindOperatorClass(name.Name, method, context.CreatePlan().SchemasOf(name)) is null))
        {
            throw OperatorClasses.Missing(method, name.ToString());
        }

        string[] options = [.. RequireDistinct(item.ClassOptions).Select(option => ReadClassOption(named, option))];
        return column with
        {
            OperatorClass = options.Length == 0 && named == OperatorClasses.FindDefault(method, type) ? null : named.Name,
            ClassOptions = options.Length == 0 ? null : $"({string.Join(", ", options)})",
        };
    }

    private static string ReadClassOption(OperatorClass owner, OptionItem option)
    {
        (double min, double max) = option.Name switch
        {
            "siglen" when owner is
            {
                Method: OperatorClasses.Gist, Tokens: TokenScheme.Trigrams or
                TokenScheme.Lexemes or TokenScheme.Pairs
            } =>
                (1, 2_024),
            "siglen" when owner.Name == "gist_ltree_ops" => (4, 2_024),
            "values_per_range" when owner.Name.EndsWith("_multi_ops", StringComparison.Ordinal) => (8, 256),
            "n_distinct_per_range" when owner.Name.EndsWith("_bloom_ops", StringComparison.Ordinal) => (-1, int.MaxValue),
            "false_positive_rate" when owner.Name.EndsWith("_bloom_ops", StringComparison.Ordinal) => (0.0001, 0.25),
            _ => throw Unknown(option),
        };
        bool isValid = IsBetween(option.Value, min, max)
            && (owner.Name != "gist_ltree_ops" || (int)Math.Round(double.Parse(option.Value!, CultureInfo.InvariantCulture)) % 4 == 0);
        return isValid ? $"{option.Name}='{option.Value}'" : throw Invalid(option);
    }

    private static bool IsBetween(string? text, double min, double max) =>
        double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out double number) && number >= min && number <= max;

    private static SqlException Unknown(OptionItem option) =>
        new(SqlState.InvalidParameterValue, $"unrecognized parameter \"{option.Name}\"");

    private static SqlException Invalid(OptionItem option) =>
        new(SqlState.InvalidParameterValue, $"invalid value for option \"{option.Name}\": {option.Value}");
}
