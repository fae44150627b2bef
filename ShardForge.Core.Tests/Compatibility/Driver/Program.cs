using System.Globalization;
using System.Runtime.Loader;
using ShardForge.Tests.Compatibility;

// A released driver has the library's list of dependencies, which lacks the follower and Npgsql.
AssemblyLoadContext.Default.Resolving += static (context, name) =>
    Path.Combine(AppContext.BaseDirectory, $"{name.Name}.dll") is var path && File.Exists(path) ? context.LoadFromAssemblyPath(path) : null;

// defaults                                       prints the default values of all options
// node {directory} {id} {port} [{member} ...]    runs a node and clients of it, as the lines on standard input say: see NodeSession
try
{
    switch (args[0])
    {
        case "node":
            await NodeSession.RunAsync(args[1], args[2], int.Parse(args[3], CultureInfo.InvariantCulture), args[4..]);
            break;
        case "defaults":
            DefaultValues.Write(Console.Out);
            break;
        default:
            throw new ArgumentException($"'{args[0]}' is not a command.");
    }

    return 0;
}
catch (Exception error)
{
    await Console.Error.WriteLineAsync(error.ToString());
    return 1;
}
