using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>A built-in row of <c>pg_proc</c>: a callable function, or a type's I/O function.</summary>
internal sealed record BuiltInFunction(
    uint Oid, string Name, IReadOnlyList<string> Arguments, string Result, char Kind, char Volatility, bool IsStrict, bool GivesRows)
{
    private static readonly Dictionary<uint, BuiltInFunction> s_byOid = ReadAll().ToDictionary(static function => function.Oid);

    private static readonly ILookup<string, BuiltInFunction> s_byName =
        s_byOid.Values.ToLookup(static function => function.Name, StringComparer.Ordinal);

    public static IReadOnlyCollection<BuiltInFunction> All => s_byOid.Values;

    public static BuiltInFunction? Find(uint oid) => s_byOid.GetValueOrDefault(oid);

    /// <summary>Finds a function by name, optionally with argument types, as in <c>lower(text)</c>.</summary>
    public static BuiltInFunction? Find(string text)
    {
        string[] parts = text.Split('(', ')');
        string name = parts[0].Trim();
        return parts.Length == 1
            ? s_byName[name].FirstOrDefault()
            : s_byName[name].FirstOrDefault(function => function.Describe() == text.Replace(" ", "", StringComparison.Ordinal));
    }

    /// <summary>Finds a function by the catalog names of its argument types, or by its name alone if they are null.</summary>
    public static BuiltInFunction? Find(string name, IEnumerable<string>? arguments) =>
        s_byName[name].FirstOrDefault(function => arguments?.SequenceEqual(function.Arguments, StringComparer.Ordinal) != false);

    /// <summary>Returns the signature, such as <c>lower(text)</c>.</summary>
    public string Describe() => $"{Name}({string.Join(',', Arguments.Select(TypeNameOf))})";

    public static string TypeNameOf(string name) => SqlTypes.TryGet(name, out SqlType? type) ? type.DisplayName : name;

    private static bool IsOfTriggers(string name) => name == "unique_key_recheck" || name.StartsWith("RI_FKey_", StringComparison.Ordinal)
        || Trigger.BuiltInFunctions.Values.Contains(name, StringComparer.Ordinal);

    private static IEnumerable<BuiltInFunction> ReadAll()
    {
        HashSet<string> ofTypes = [.. BaseType.All.SelectMany(static type => type.Functions), "array_in", "array_out", "array_recv",
            "array_send", "domain_in", "domain_recv"];
        HashSet<string> callable = [.. FunctionCatalog.BuiltIn.AllFunctions.Select(static function => function.Name)];
        foreach (string line in DataFile.ReadLines("Functions.txt"))
        {
            string[] words = line.Split(' ');
            if (callable.Contains(words[1]) || ofTypes.Contains(words[1]) || IsOfTriggers(words[1]))
            {
                yield return new BuiltInFunction(DataFile.ToOid(words[0]), words[1], words[2] == "-" ? [] : words[2].Split(','), words[3],
                    words[4][0], words[4][1], words[4][2] == 's', words[4][3] == 'r');
            }
        }
    }
}
