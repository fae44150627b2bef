using System.Reflection;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Architecture;

/// <summary>The projects and assemblies that make up the package ShardForge.Core.</summary>
internal static class Library
{
    private static readonly string s_folder = Path.Combine(RepositoryFiles.Root, "ShardForge.Core");

    public static IReadOnlyList<string> ProjectFiles { get; } =
    [
        Path.Combine(s_folder, "ShardForge.Core.csproj"),
        .. Directory.GetDirectories(Path.Combine(s_folder, "Projects")).SelectMany(static folder => Directory.GetFiles(folder, "*.csproj")),
    ];

    public static IReadOnlyList<Assembly> Assemblies { get; } =
        [.. ProjectFiles.Select(static project => Assembly.Load(Path.GetFileNameWithoutExtension(project)))];

    public static IEnumerable<Type> Types => Assemblies.SelectMany(static assembly => assembly.GetTypes());

    public static bool Contains(Type type) => Assemblies.Contains(type.Assembly);
}
