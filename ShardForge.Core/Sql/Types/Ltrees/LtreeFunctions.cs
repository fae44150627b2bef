using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Ltrees;

/// <summary>The extension ltree: paths of labels in a tree, and two kinds of queries on them.</summary>
internal static class LtreeFunctions
{
    public static readonly SqlType Type = BuiltInExtension.DefineType("ltree", 15_012, new LabelPathFormat());

    public static BuiltInExtension Extension { get; } = new("ltree", "1.2", "data type for hierarchical tree-like structures", AddTo)
    {
        Types =
        [
            Type, BuiltInExtension.DefineType("lquery", 15_014, new PathQuery.QueryFormat()),
            BuiltInExtension.DefineType("ltxtquery", 15_016, new LabelQuery.QueryFormat()),
        ],
        OperatorClasses = [new("ltree_ops", "btree", Type, IsDefault: true), new("gist_ltree_ops", "gist", Type, IsDefault: true)],
    };

    private static void AddTo(FunctionCatalog table)
    {
        ComparisonFunctions.AddWithFunctions(table, Type);
        AddTest(table, "@>", "<@", "ltree", ("ltree_isparent", "ltree_risparent"),
            static (path, other) => IsAncestor(path.Text, other.Text));
        AddTest(table, "<@", "@>", "ltree", null, static (path, other) => IsAncestor(other.Text, path.Text));
        AddTest(table, "~", "~", "lquery", ("ltq_regex", "ltq_rregex"), Matches);
        AddTest(table, "?", "?", "lquery[]", ("lt_q_regex", "lt_q_rregex"),
            static (path, queries) => ElementsOf(queries).Any(query => Matches(path, query)));
        AddTest(table, "@", "@", "ltxtquery", ("ltxtq_exec", "ltxtq_rexec"),
            static (path, query) => ((LabelQuery)query.Reference!).Matches(LabelsOf(path)));
        table.AddWithOperator("||", "ltree_addltree(ltree, ltree) ltree", static (arguments, _) => Concat(arguments[0], arguments[1]));
        table.AddWithOperator("||", "ltree_addtext(ltree, text) ltree", static (arguments, _) => Concat(arguments[0], Parse(arguments[1])));
        table.AddWithOperator("||", "ltree_textadd(text, ltree) ltree", static (arguments, _) => Concat(Parse(arguments[0]), arguments[1]));
        table.Add("text2ltree(text) ltree", static (arguments, _) => Parse(arguments[0]));
        table.Add("ltree2text(ltree) text", static (arguments, _) => arguments[0]);
        table.Add("nlevel(ltree) int4", static (arguments, _) => Cell.Number(LabelsOf(arguments[0]).Length));
        table.Add("subltree(ltree, int4, int4) ltree",
            static (arguments, _) => Slice(LabelsOf(arguments[0]), arguments[1].Integer, arguments[2].Integer));
        table.Add("subpath(ltree, int4, int4?) ltree", static (arguments, _) =>
            Subpath(LabelsOf(arguments[0]), arguments[1].Integer, arguments.Length > 2 ? arguments[2].Integer : int.MaxValue));
        table.Add("index(ltree, ltree, int4?) int4", static (arguments, _) =>
            Cell.Number(IndexOf(LabelsOf(arguments[0]), LabelsOf(arguments[1]), arguments.Length > 2 ? arguments[2].Integer : 0)));
        table.Add("lca(ltree[]) ltree", static (arguments, _) => CommonAncestor(ElementsOf(arguments[0])));
        table.Add("lca(ltree, ltree, ltree?, ltree?, ltree?, ltree?, ltree?, ltree?) ltree",
            static (arguments, _) => CommonAncestor([.. arguments]));
    }

    /// <summary>
    /// Registers a test of a path in all its forms: with the operands swapped, for any path of an array, and as the search for the first
    /// such path. An operator that begins with a caret is the same, but uses no index.
    /// </summary>
    private static void AddTest(FunctionCatalog table, string symbol, string swapped, string other, (string Plain, string Swapped)? names,
        Func<SqlValue, SqlValue, bool> test)
    {
        if (names is var (plain, reverse))
        {
            table.Add($"{plain}(ltree, {other}) bool", (arguments, _) => Cell.Flag(test(arguments[0], arguments[1])));
            table.Add($"{reverse}({other}, ltree) bool", (arguments, _) => Cell.Flag(test(arguments[1], arguments[0])));
        }

        foreach (string prefix in (string[])["", "^"])
        {
            table.AddOperator($"{prefix}{symbol}(ltree, {other}) bool", (arguments, _) => Cell.Flag(test(arguments[0], arguments[1])));
            if (other != "ltree")
                table.AddOperator($"{prefix}{swapped}({other}, ltree) bool", (arguments, _) => Cell.Flag(test(arguments[1], arguments[0])));
            table.AddOperator($"{prefix}{symbol}(ltree[], {other}) bool",
                (arguments, _) => Cell.Flag(!Find(arguments[0], arguments[1]).IsNull));
            table.AddOperator($"{prefix}{swapped}({other}, ltree[]) bool",
                (arguments, _) => Cell.Flag(!Find(arguments[1], arguments[0]).IsNull));
        }

        if (symbol != "?")
            table.AddOperator($"?{symbol}(ltree[], {other}) ltree", (arguments, _) => Find(arguments[0], arguments[1]));

        SqlValue Find(SqlValue paths, SqlValue operand) => Array.Find(ElementsOf(paths), path => test(path, operand));
    }

    private static bool Matches(SqlValue path, SqlValue query) => ((PathQuery)query.Reference!).Matches(LabelsOf(path));

    private static string[] LabelsOf(SqlValue path) => path.Text.Split('.', StringSplitOptions.RemoveEmptyEntries);

    private static SqlValue Parse(SqlValue text) => Type.Format.Parse(text.Text, EvaluationContext.Default);

    private static SqlValue[] ElementsOf(SqlValue array) =>
        array.Array.Lengths.Length > 1 ? throw new SqlException(SqlState.ArraySubscriptError, "array must be one-dimensional")
        : Array.Exists(array.Array.Elements, static each => each.IsNull)
            ? throw new SqlException(SqlState.NullNotAllowed, "array must not contain nulls") : array.Array.Elements;

    private static bool IsAncestor(string ancestor, string path) => ancestor.Length == 0
        || (path.StartsWith(ancestor, StringComparison.Ordinal) && (path.Length == ancestor.Length || path[ancestor.Length] == '.'));

    private static SqlValue Concat(SqlValue left, SqlValue right) => left.Text.Length == 0 ? right : right.Text.Length == 0 ? left
        : SqlValue.From(LabelPathFormat.CheckCount($"{left.Text}.{right.Text}"));

    private static SqlValue Slice(string[] labels, long start, long end) => start < 0 || start >= labels.Length || start > end
        ? throw new SqlException(SqlState.InvalidParameterValue, "invalid positions")
        : SqlValue.From(string.Join('.', labels[(int)start..(int)Math.Min(end, labels.Length)]));

    // A negative offset counts from the end, and PostgreSQL 16 lets it go round twice. A negative length leaves labels off the end.
    private static SqlValue Subpath(string[] labels, long offset, long length)
    {
        offset += offset < -labels.Length ? 2L * labels.Length : offset < 0 ? labels.Length : 0;
        return Slice(labels, offset, length < 0 ? labels.Length + length : offset + length);
    }

    private static int IndexOf(string[] labels, string[] part, long offset)
    {
        int start = (int)Math.Clamp(offset < 0 ? labels.Length + offset : offset, 0, labels.Length);
        return part.Length > 0 && Texts.IndexOf<string>(labels.AsSpan(start), part) is >= 0 and int found ? start + found : -1;
    }

    /// <summary>Returns the longest path that is a proper ancestor of all paths.</summary>
    private static SqlValue CommonAncestor(SqlValue[] paths) =>
        paths.Length == 0 || Array.Exists(paths, static path => path.Text.Length == 0)
        ? SqlValue.Null
        : SqlValue.From(string.Join('.', paths.Select(static path => LabelsOf(path)[..^1])
            .Aggregate(static (common, next) => common[..common.AsSpan().CommonPrefixLength(next)])));
}
