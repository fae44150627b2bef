using ShardForge.Samples.EntityFramework;

// A web API on Entity Framework Core whose database is its own process. Without arguments, this starts three copies of the API, writes
// through all of them, kills one, and checks that every note is there. With --serve, it then keeps serving a search box.
// The copies are started as: NUMBER FOLDER PORT PORT PORT.
if (args is [string number, string folder, .. string[] ports])
    await NotesApi.RunAsync(int.Parse(number), folder, Array.ConvertAll(ports, int.Parse));
else
    await Demonstration.RunAsync(keepsServing: args is ["--serve"]);
