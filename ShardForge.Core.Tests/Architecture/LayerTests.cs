using System.Reflection;
using System.Reflection.Emit;
using System.Text.RegularExpressions;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Architecture;

/// <summary>
/// Checks that each layer of the library, and each stage of SQL, uses only those before it. So there is no cycle between their folders.
/// The uses are read from the compiled assemblies, including method bodies.
/// </summary>
public sealed partial class LayerTests
{
    /// <summary>The layers that each layer may use. It may also use whatever those may use.</summary>
    private static readonly Dictionary<string, string[]> s_mayUse = new(StringComparer.Ordinal)
    {
        ["Primitives"] = [],
        ["Common"] = ["Primitives"],
        ["Network"] = ["Common"],
        ["Storage"] = ["Common"],
        ["Mvcc"] = ["Storage"],
        ["Consensus"] = ["Network", "Common"],
        ["Replication"] = ["Consensus", "Mvcc", "Storage"],
        ["Metadata"] = ["Replication"],
        ["Routing"] = ["Metadata", "Replication", "Network"],
        ["Transactions"] = ["Routing", "Mvcc"],
        ["Sql"] = ["Transactions", "Routing", "Metadata"],
        ["Backup"] = ["Transactions"],
        ["Admin"] = ["Sql", "Backup", "Transactions", "Routing", "Metadata", "Replication", "Mvcc", "Consensus", "Storage", "Network"],
        ["Settings"] = ["Storage", "Sql", "Backup"],
        ["Node"] = ["Settings", "Admin"],
        ["Root"] = ["Node"],
        ["Hosting"] = ["Root"],
        ["Testing"] = ["Root", "Hosting"],
    };

    /// <summary>The folders of <c>Sql</c>, in the order in which a statement passes through them.</summary>
    private static readonly string[] s_stages =
        ["Syntax", "Types", "Catalog", "Rows", "Binder", "Executor", "Planner", "Ddl", "PgCatalog", "Session", "AdoNet", "PgWire"];

    [Test]
    public void A_layer_uses_only_the_layers_below_it()
    {
        Dictionary<string, HashSet<string>> allowed = s_mayUse.Keys.ToDictionary(layer => layer, Closure, StringComparer.Ordinal);
        HashSet<string> broken = new(StringComparer.Ordinal);
        foreach (Type type in Library.Types)
        {
            if (LayerOf(type) is not { } layer)
                continue;
            foreach (Type used in UsedBy(type))
            {
                if (LayerOf(used) is { } other && other != layer && !allowed[layer].Contains(other))
                    broken.Add($"{layer} -> {other}: {Outermost(type).FullName} uses {Outermost(used).FullName}");
            }
        }

        Assert.That(broken.Order(), Is.Empty, "These types use a higher layer.");
    }

    [Test]
    public void A_stage_of_SQL_uses_only_the_stages_before_it()
    {
        // Released types keep the namespace ShardForge.Sql, so the folder decides.
        (string Name, string[] Path)[] declared = [.. s_declarations.Where(static each => each.Path[0] == "Sql")];
        Assert.That(declared.Select(static each => each.Path[1]).Distinct(), Is.EquivalentTo(s_stages));
        Dictionary<string, int> stages = declared.DistinctBy(static each => each.Name)
            .ToDictionary(static each => each.Name, static each => Array.IndexOf(s_stages, each.Path[1]));
        HashSet<string> broken = new(StringComparer.Ordinal);
        foreach (Type type in Library.Types)
        {
            if (StageOf(type) is not { } stage)
                continue;
            foreach (Type used in UsedBy(type).Where(used => StageOf(used) > stage))
                broken.Add($"{s_stages[stage]}: {Outermost(type).FullName} uses {Outermost(used).FullName}");
        }

        Assert.That(broken.Order(), Is.Empty, "These types use a later stage.");

        int? StageOf(Type type) => LayerOf(type) == "Sql" ? stages[Outermost(type).Name.Split('`')[0]] : null;
    }

    [Test]
    public void No_two_types_share_a_name() => Assert.That(
        Library.Types.Where(static type => !type.IsNested && LayerOf(type) is not null && !type.Name.StartsWith('<'))
            .GroupBy(static type => type.Name).Where(static group => group.Skip(1).Any())
            .Select(static group => string.Join(" and ", group.Select(static type => type.FullName))),
        Is.Empty);

    [Test]
    public void No_type_of_the_consensus_library_is_used_outside_its_adapters()
    {
        HashSet<string> broken = new(StringComparer.Ordinal);
        foreach (Type type in Library.Types)
        {
            if (LayerOf(type) is null || Outermost(type).Namespace == "ShardForge.Consensus.OnDotNext")
                continue;
            foreach (Type used in UsedBy(type))
            {
                if (used.Assembly.GetName().Name == "DotNext.Net.Cluster")
                    broken.Add($"{Outermost(type).FullName} uses {used.FullName}");
            }
        }

        Assert.That(broken.Order(), Is.Empty);
    }

    [Test]
    public void Sqlite_is_used_only_by_its_engine()
    {
        HashSet<string> broken = new(StringComparer.Ordinal);
        foreach (Type type in Library.Types)
        {
            if (type.Namespace?.StartsWith("ShardForge.Storage.Sqlite", StringComparison.Ordinal) == true)
                continue;
            foreach (Type used in UsedBy(type))
            {
                if (used.Assembly.GetName().Name is { } name
                    && (name.StartsWith("Microsoft.Data.Sqlite", StringComparison.Ordinal)
                    || name.StartsWith("SQLitePCL", StringComparison.Ordinal)))
                    broken.Add($"{Outermost(type).FullName} uses {used.FullName}");
            }
        }

        Assert.That(broken.Order(), Is.Empty);
    }

    private static HashSet<string> Closure(string layer)
    {
        HashSet<string> closure = new(StringComparer.Ordinal);
        Queue<string> open = new([layer]);
        while (open.TryDequeue(out string? next))
        {
            foreach (string below in s_mayUse[next])
            {
                if (closure.Add(below))
                    open.Enqueue(below);
            }
        }

        return closure;
    }

    /// <summary>Returns null for a type of another library, or one that the compiler has generated outside any layer.</summary>
    private static string? LayerOf(Type type)
    {
        if (!Library.Contains(type))
            return null;
        type = Outermost(type);
        string? space = type.Namespace;
        if (space is null || !space.StartsWith("ShardForge", StringComparison.Ordinal))
            return null;
        if (space != "ShardForge")
            return space.Split('.')[1];
        if (s_settings.Contains(type.Name))
            return "Settings";

        // SQL shares these public types with the key-value API.
        if (type.Name is "ShardForgeTransaction" or "TransactionSavepoint")
            return "Transactions";
        // The public namespace holds both the primitives at the bottom and the root at the top.
        return s_rootTypes.Contains(type.Name.Split('`')[0]) ? "Root" : "Primitives";
    }

    /// <summary>The configuration is in the root folder because it is public, but the node below the root needs it.</summary>
    private static readonly string[] s_settings = ["ShardForgeConfig", "ColdStorageOptions", "SettingConverters", "UnreadableEndPoint"];

    /// <summary>The name of each top-level type, with the path of its file below <c>ShardForge.Core</c>.</summary>
    private static readonly (string Name, string[] Path)[] s_declarations = [.. FindDeclarations()];

    private static readonly HashSet<string> s_rootTypes =
        [.. s_declarations.Where(static each => each.Path.Length == 1).Select(static each => each.Name)];

    private static IEnumerable<(string Name, string[] Path)> FindDeclarations()
    {
        string root = Path.Combine(RepositoryFiles.Root, "ShardForge.Core");
        foreach (string file in Directory.GetFiles(root, "*.cs", SearchOption.AllDirectories))
        {
            string[] path = Path.GetRelativePath(root, file).Split(Path.DirectorySeparatorChar);
            if (path[0] is "bin" or "obj" or "Projects" or "Extensions" or "ReadyToRun")
                continue;
            foreach (Match match in Declaration().Matches(File.ReadAllText(file)))
                yield return (match.Groups["name"].Value, path);
        }
    }

    [GeneratedRegex(
        @"^(public|internal)[\w ]*? ((class|record struct|record|struct|enum|interface) (?<name>\w+)|delegate .*? (?<name>\w+)[<(])",
        RegexOptions.Multiline | RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 60_000)]
    private static partial Regex Declaration();

    private static Type Outermost(Type type)
    {
        while (type.DeclaringType is { } outer)
            type = outer;
        return type;
    }

    private static HashSet<Type> UsedBy(Type type)
    {
        HashSet<Type> used = [];
        const BindingFlags All =
            BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance | BindingFlags.Static | BindingFlags.DeclaredOnly;
        Add(type.BaseType);
        foreach (Type contract in type.GetInterfaces())
            Add(contract);
        foreach (FieldInfo field in type.GetFields(All))
            Add(field.FieldType);
        foreach (MethodBase method in type.GetMethods(All).Cast<MethodBase>().Concat(type.GetConstructors(All)))
        {
            foreach (ParameterInfo parameter in method.GetParameters())
                Add(parameter.ParameterType);
            if (method is MethodInfo { ReturnType: { } returned })
                Add(returned);
            if (method.GetMethodBody() is not { } body)
                continue;
            foreach (LocalVariableInfo local in body.LocalVariables)
                Add(local.LocalType);
            foreach (MemberInfo member in MembersIn(method, body.GetILAsByteArray()!))
            {
                Add(member as Type ?? member.DeclaringType);
                if (member is MethodBase { IsGenericMethod: true } generic)
                {
                    foreach (Type argument in generic.GetGenericArguments())
                        Add(argument);
                }
            }
        }

        return used;

        void Add(Type? found)
        {
            while (found is { HasElementType: true })
                found = found.GetElementType();
            if (found is null || found.IsGenericParameter)
                return;
            if (found.IsGenericType)
            {
                foreach (Type argument in found.GetGenericArguments())
                    Add(argument);
                found = found.GetGenericTypeDefinition();
            }

            used.Add(found);
        }
    }

    /// <summary>Returns the members that a method's IL refers to.</summary>
    internal static IEnumerable<MemberInfo> MembersIn(MethodBase method, byte[] code)
    {
        Type[]? typeArguments = method.DeclaringType is { IsGenericType: true } type ? type.GetGenericArguments() : null;
        Type[]? methodArguments = method.IsGenericMethod ? method.GetGenericArguments() : null;
        for (int at = 0; at < code.Length;)
        {
            OpCode operation = code[at] == 0xFE ? s_twoByte[code[++at]] : s_oneByte[code[at]];
            at++;
            switch (operation.OperandType)
            {
                case OperandType.InlineField or OperandType.InlineMethod or OperandType.InlineTok or OperandType.InlineType:
                    MemberInfo? member = method.Module.ResolveMember(BitConverter.ToInt32(code, at), typeArguments, methodArguments);
                    if (member is not null)
                        yield return member;
                    at += 4;
                    break;
                case OperandType.InlineSwitch:
                    at += 4 + (4 * BitConverter.ToInt32(code, at));
                    break;
                case OperandType.InlineNone:
                    break;
                case OperandType.ShortInlineBrTarget or OperandType.ShortInlineI or OperandType.ShortInlineVar:
                    at++;
                    break;
                case OperandType.InlineVar:
                    at += 2;
                    break;
                case OperandType.InlineI8 or OperandType.InlineR:
                    at += 8;
                    break;
                default:
                    at += 4;
                    break;
            }
        }
    }

    private static readonly Dictionary<int, OpCode> s_oneByte = OpCodesOf(1), s_twoByte = OpCodesOf(2);

    private static Dictionary<int, OpCode> OpCodesOf(int size) => typeof(OpCodes).GetFields(BindingFlags.Public | BindingFlags.Static)
        .Select(static field => (OpCode)field.GetValue(null)!).Where(code => code.Size == size).ToDictionary(
            static code => code.Value & 0xFF);
}
